"""The SQL server, `lipno-sql`."""
