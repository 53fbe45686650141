sources:
  - name: topics
    schema: public
    tables:
      - name: nyc_flights
      - name: nyc_weather

models:
  - name: flights
    description: A row for each planned departure.
    columns:
      - name: day
        description: The date in New York.
      - name: airport
        data_tests:
          - relationships:
              arguments: { to: ref('airports'), field: airport }
