select
    airline,
    count(*) as flights,
    count(*) filter (where delay_minutes >= 15) as late,
    round(avg(delay_minutes), 1) as mean_delay_minutes
from {{ ref('flights') }}
group by airline
