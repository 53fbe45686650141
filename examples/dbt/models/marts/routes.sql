{{ config(materialized='materialized_view') }}

select airport, destination, count(*) as flights, max(miles) as miles
from {{ ref('flights') }}
group by airport, destination
