select source_partition, source_offset
from {{ ref('cancellations') }}
group by source_partition, source_offset
having count(*) > 1
