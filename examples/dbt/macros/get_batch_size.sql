{# dbt inserts 10,000 rows of a seed at once, which can exceed the 1 MiB that a statement may have. #}
{% macro get_batch_size() %}
    {{ return(1000) }}
{% endmacro %}
