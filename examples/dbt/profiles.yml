lipno:
  target: local
  outputs:
    local:
      type: postgres
      host: "{{ env_var('LIPNO_SQL_HOST', '127.0.0.1') }}"
      port: "{{ env_var('LIPNO_SQL_PORT', '5433') | as_number }}"
      # A broker without logins accepts any user.
      user: "{{ env_var('LIPNO_SQL_USER', 'dbt') }}"
      password: "{{ env_var('DBT_ENV_SECRET_PASSWORD', '') }}"
      dbname: lipno
      schema: nyc
      threads: 4
