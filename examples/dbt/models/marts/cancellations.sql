{{ config(materialized='incremental', incremental_strategy='append') }}

select source_partition, source_offset, departure, airport, flight
from {{ ref('flights') }} as flights
where cancelled

{% if is_incremental() %}
    -- Offsets only grow, so unlike a condition on the time this also finds records that came late.
    and source_offset > coalesce(
        (select max(source_offset) from {{ this }} as seen where seen.source_partition = flights.source_partition),
        -1
    )
{% endif %}
