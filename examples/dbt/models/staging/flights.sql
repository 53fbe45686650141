select
    kafka_partition as source_partition,
    kafka_offset as source_offset,
    departure,
    (departure at time zone 'America/New_York')::date as day,
    airport,
    destination,
    airline,
    flight,
    delay_minutes::integer as delay_minutes,
    cancelled,
    miles::integer as miles
from {{ source('topics', 'nyc_flights') }}
