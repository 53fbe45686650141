-- Each line runs on Lipno and on PostgreSQL, in this order. Both must give the same tag, columns and rows, or the same SQLSTATE.

-- INSERT converts as an assignment does, and one that fails leaves nothing.
CREATE TABLE t (n int NOT NULL, word varchar(3), price numeric(5,2), day date, tags text[])
TABLE t
INSERT INTO t VALUES (1, 'abc', 1.005, '2026-01-01', '{a,NULL}'), ('2', NULL, '3', NULL, '{}')
INSERT INTO t (price, n) VALUES (7, 2.5), (DEFAULT, 4)
INSERT INTO t VALUES (5)
INSERT INTO t (n, word, day) SELECT 6::bigint, 12, timestamp '2026-01-02 10:00'
INSERT INTO t (n, day, tags) (SELECT '7', '2026-01-03', NULL)
INSERT INTO t (SELECT * FROM t WHERE n = 1)
INSERT INTO t (n) WITH w AS (SELECT 8) TABLE w
INSERT INTO t SELECT * FROM t WHERE false
INSERT INTO t VALUES (9), (NULL)
INSERT INTO t (word) VALUES ('a')
INSERT INTO t VALUES (3000000000)
INSERT INTO t VALUES ('x')
INSERT INTO t VALUES (true)
INSERT INTO t SELECT '1'::text
INSERT INTO t (n, price) VALUES (9, 1000)
INSERT INTO t (n) VALUES (9, 9)
INSERT INTO t (n, word) VALUES (9)
INSERT INTO t (n, n) VALUES (9, 9)
INSERT INTO t (nothing) VALUES (9)
INSERT INTO t SELECT 1 / (20000 - g) FROM generate_series(1, 20000) g
INSERT INTO nothing VALUES (9)
TABLE t
SELECT column_name::text, is_nullable::text FROM information_schema.columns WHERE table_name = 't'
INSERT INTO t (n, word) VALUES (9, 'long')
CREATE TABLE t (n int)
CREATE TABLE IF NOT EXISTS t (n int)
CREATE TABLE twice (n int, n text)
DROP VIEW t
COMMENT ON TABLE t IS 'it''s ž'
COMMENT ON COLUMN t.price IS $$net$$
COMMENT ON COLUMN t.nothing IS 'x'
TRUNCATE t
INSERT INTO t VALUES (NULL)
ALTER TABLE t RENAME TO emptied
TABLE emptied
TABLE t
SELECT obj_description('emptied'::regclass, 'pg_class'), col_description('emptied'::regclass, 3)
INSERT INTO emptied VALUES (1)
TABLE emptied

-- Columns with names that the lake cannot have, or has already.
CREATE TABLE odd AS SELECT 1 "A b", 2 a_b, 3 run_at, 4 kafka_offset, 5 "select", 6 "q""", 7 "城", 8 "1", 9 "A_B", 10 "a.b", NULL nil, 11
ALTER TABLE odd RENAME TO odder
INSERT INTO odder TABLE odder
TABLE odder
CREATE TABLE envelope AS SELECT '{"type": "struct"}'::jsonb AS schema, '{"n": 1}'::jsonb AS payload, 'd' AS op, 1 AS before, 2 AS after
TABLE envelope
CREATE TABLE bare (a, b) AS SELECT 1, 'x', 2 AS c WITH NO DATA
INSERT INTO bare VALUES (NULL)
TABLE bare
CREATE TABLE digits (n numeric)
INSERT INTO digits VALUES (1.5), (10), (-0.001)
SELECT n, n::text FROM digits
CREATE TABLE shop AS SELECT id, item, qty, price, weight, share, is_paid, sold, packed, due, tags, address, doc, raw, big FROM sales
ALTER TABLE shop RENAME TO store
TABLE store

-- A transaction sees its own changes, and can undo them.
CREATE TABLE a AS SELECT 1 AS n
CREATE TABLE b AS SELECT 'b' AS word
BEGIN
INSERT INTO a VALUES (2)
ALTER TABLE a RENAME TO c
TRUNCATE b
CREATE TABLE a AS SELECT n * 10 AS ten FROM c
SELECT * FROM a, c LEFT JOIN b ON true
SELECT tablename::text FROM pg_tables WHERE length(tablename) = 1
DROP TABLE b
ROLLBACK
SELECT * FROM a, b
TABLE c
BEGIN; INSERT INTO a VALUES (3); SAVEPOINT s; DROP TABLE a; SELECT 1 / 0
ROLLBACK TO s; INSERT INTO a VALUES (4); COMMIT
INSERT INTO a VALUES (5); SELECT 1 / 0
BEGIN; DROP TABLE a; SELECT 1 / 0
COMMIT
TABLE a

-- Names change hands within one transaction.
BEGIN; INSERT INTO a VALUES (6); ALTER TABLE a RENAME TO c; ALTER TABLE b RENAME TO a; ALTER TABLE c RENAME TO b; INSERT INTO a VALUES ('z'); COMMIT
SELECT * FROM a, b
ALTER TABLE a RENAME TO b
ALTER TABLE a RENAME TO sales
ALTER TABLE IF EXISTS nothing RENAME TO c
BEGIN; INSERT INTO b VALUES (7); TRUNCATE b, b; INSERT INTO b VALUES (8); DROP TABLE a; CREATE TABLE a AS TABLE b; COMMIT
SELECT * FROM a, b
BEGIN; DROP TABLE a; CREATE VIEW a AS SELECT 9 AS nine; COMMIT
TABLE a
BEGIN; ALTER TABLE a RENAME TO c; ALTER TABLE b RENAME TO a; DROP VIEW c; COMMIT
TABLE a
BEGIN; CREATE TABLE c AS SELECT 1; DROP TABLE c; COMMIT
TABLE c
BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE a; INSERT INTO a VALUES (10)
TABLE a
COMMIT

-- Schemas.
CREATE TABLE mart.a (n int)
CREATE SCHEMA mart
CREATE SCHEMA mart
CREATE SCHEMA IF NOT EXISTS mart
SET search_path = mart, public
CREATE VIEW early AS TABLE a
CREATE TABLE a AS SELECT 'mart' AS place
SELECT current_schema()::text, * FROM a, early
SELECT mart.a.place FROM mart.a
SELECT mart.a.place, public.a.n FROM mart.a, public.a
RESET search_path
ALTER TABLE bare SET SCHEMA mart
ALTER TABLE a SET SCHEMA mart
ALTER TABLE a SET SCHEMA nothing
TABLE mart.bare
SELECT table_name::text, table_type::text FROM information_schema.tables WHERE table_schema = 'mart'
CREATE VIEW outside AS TABLE mart.a
DROP TABLE mart.a
DROP SCHEMA mart
BEGIN; DROP SCHEMA mart CASCADE; CREATE SCHEMA mart; CREATE VIEW mart.fresh AS SELECT 1; COMMIT
TABLE mart.fresh
TABLE outside
TABLE mart.a
DROP SCHEMA mart CASCADE; CREATE SCHEMA mart; CREATE MATERIALIZED VIEW mart.total AS SELECT 1
TABLE mart.total
DROP SCHEMA mart CASCADE
DROP TABLE IF EXISTS mart.a

-- What is temporary hides what lasts.
CREATE TEMP TABLE a AS SELECT 'temporary' AS place
INSERT INTO a VALUES ('more')
CREATE TEMP VIEW near AS SELECT upper(place) FROM a
TABLE near
TABLE public.a
CREATE TEMP VIEW constant AS SELECT 1 AS n
TABLE constant
CREATE OR REPLACE TEMPORARY VIEW constant AS SELECT 2 AS n
CREATE OR REPLACE TEMP VIEW constant AS SELECT 2 AS n
TABLE constant
DROP VIEW constant
TABLE constant
BEGIN; TRUNCATE a; ROLLBACK
CREATE TABLE lasting AS TABLE pg_temp.a
TABLE lasting
DROP TABLE a CASCADE
TABLE near
TABLE a
CREATE TEMP TABLE "Scratch Pad" (n int)
ALTER TABLE "Scratch Pad" RENAME TO scratch
TABLE scratch
DISCARD TEMP
TABLE scratch
CREATE TEMP TABLE pooled (n int)
DISCARD ALL
TABLE pooled

-- Materialized views.
CREATE MATERIALIZED VIEW later AS TABLE a WITH NO DATA
TABLE later
ALTER MATERIALIZED VIEW later RENAME TO latest
REFRESH MATERIALIZED VIEW latest
INSERT INTO a VALUES (11); REFRESH MATERIALIZED VIEW latest
ALTER MATERIALIZED VIEW latest RENAME TO later
TABLE later
INSERT INTO later VALUES (1)
TRUNCATE later
TRUNCATE a; REFRESH MATERIALIZED VIEW later
ALTER TABLE later RENAME TO latest
TABLE latest

-- Other ways to make a transaction read-only.
BEGIN READ ONLY; SELECT set_config('default_transaction_read_only', 'off', false); DROP TABLE lasting
ROLLBACK
BEGIN; SET TRANSACTION READ ONLY; DROP TABLE lasting
ROLLBACK
SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY
DROP TABLE lasting
BEGIN READ WRITE; INSERT INTO lasting VALUES ('x'); COMMIT
RESET default_transaction_read_only
TABLE lasting
