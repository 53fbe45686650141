with traffic as (
    select airport, day, count(*) as flights, max(delay_minutes) as worst_delay_minutes
    from {{ ref('flights') }}
    group by airport, day
),

weather as (
    select
        airport,
        (hour at time zone 'America/New_York')::date as day,
        sum(rain_inches::numeric(6, 2)) as rain_inches
    from {{ source('topics', 'nyc_weather') }}
    group by 1, 2
)

select airports.code, day, flights, worst_delay_minutes, rain_inches
from traffic
join {{ ref('airports') }} as airports using (airport)
left join weather using (airport, day)
