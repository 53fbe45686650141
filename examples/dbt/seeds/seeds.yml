seeds:
  - name: airports
    description: New York's three airports.
    columns:
      - name: code
        description: The FAA's code.
        data_tests: [unique]
