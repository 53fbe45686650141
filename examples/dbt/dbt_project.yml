name: flights
profile: lipno

flags:
  send_anonymous_usage_stats: false

# dbt puts the profile's schema before these: nyc_staging and nyc_marts.
models:
  flights:
    +persist_docs: { relation: true, columns: true }
    staging:
      +schema: staging
      +materialized: view
    marts:
      +schema: marts
      +materialized: table

seeds:
  flights:
    +persist_docs: { relation: true, columns: true }
