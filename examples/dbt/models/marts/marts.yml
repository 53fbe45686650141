models:
  - name: airlines
    description: How punctual each airline is.
    columns:
      - name: airline
        data_tests: [unique, not_null]
      - name: late
        description: Flights that left at least 15 minutes late.

  - name: airport_days
    description: Traffic and rain at each airport, by day.
    columns:
      - name: code
        data_tests:
          - accepted_values:
              arguments: { values: [EWR, JFK, LGA] }

  - name: routes
    description: Where the flights go.

  - name: cancellations
    description: Flights that never left. Each build appends the new ones.
