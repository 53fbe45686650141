-- Statements over the tables of cases/sql/dirty.py, one on each line. PostgreSQL answers each, and cases/sql/test_oracle.py compares.
-- A LIMIT keeps the groups whose extreme is null
SELECT country, max(sold) FROM sales GROUP BY 1 ORDER BY 2 DESC LIMIT 1000
SELECT min(qty) FROM sales GROUP BY customer ORDER BY 1 LIMIT 1000
-- DISTINCT in an aggregate sorts
SELECT customer, string_agg(DISTINCT country, ','), array_agg(DISTINCT qty) FROM sales GROUP BY 1
-- A CTE runs once
WITH s AS (SELECT id, random() < 0.8 AS train FROM sales) SELECT id FROM s WHERE train INTERSECT SELECT id FROM s WHERE NOT train
WITH s AS MATERIALIZED (SELECT g FROM generate_series(1, 1000) g ORDER BY random() LIMIT 50) SELECT count(*) FROM s a JOIN s b USING (g)
WITH r AS (SELECT country, item, sum(qty) s FROM sales GROUP BY CUBE (1, 2)) SELECT (SELECT max(s) FROM r), (SELECT min(s) FROM r), (SELECT count(*) FROM r), (SELECT sum(s) FROM r)
-- Times and intervals
SELECT extract(year FROM max(age(sold, '1990-01-01'))), min(age(sold, '1990-01-01'))::text FROM sales
SELECT id, count(*) OVER (ORDER BY sold RANGE '1 day' PRECEDING), count(*) OVER (ORDER BY sold RANGE '3 days'::interval PRECEDING) FROM sales
SELECT make_timestamptz(2026, 5, 1, 12, 0, 0, '+05:30'), interval '2.3 years'::text, interval 'P0001-02-03'::text
SELECT id, sold::timestamp(0), coalesce(sold, 'infinity') > '2026-03-04', to_char(qty * interval '95 minutes', 'HH24:MI') FROM sales
SELECT id, sold AT TIME ZONE 'IST' FROM sales
-- JSON
SELECT doc::jsonb->'n', id FROM sales ORDER BY 1 DESC, 2
SELECT count(*) FILTER (WHERE doc::jsonb->'n' > '5'), count(*) FILTER (WHERE doc::jsonb->'n' = '10'), count(DISTINCT doc::jsonb) FROM sales
SELECT id, doc::jsonb || '{"n": 0}', doc::jsonb - 'items', doc::jsonb->'items'->-1 FROM sales
SELECT line->>'sku', count(*) FROM sales, jsonb_array_elements(doc::jsonb->'items') line GROUP BY 1
SELECT key, count(value) FROM sales, jsonb_each_text(doc::jsonb) GROUP BY 1
SELECT id, sku FROM sales, jsonb_to_recordset(doc::jsonb->'items') AS x(sku text)
SELECT jsonb_object_agg(id, country) FROM sales WHERE id < 20
-- Several lists on a column with nulls
SELECT count(*) FROM sales WHERE country NOT IN ('CZ', 'DE') OR country NOT IN ('US', 'JP')
SELECT count(*) FROM sales WHERE NOT (qty IN (0, 1, 2, 3) AND qty IN (4, 5, 6, 7))
-- Exact numbers
SELECT id, to_char(1234567890123456789 + id, 'FM0000000000000000000'), to_char(price, 'FM$9,999.00'), to_char(price, 'FM990.0%') FROM sales
SELECT round(3::numeric ^ 40), round(sqrt(1234567890123456789::numeric ^ 2)), round(variance(1234567890123456789 + id), 4), to_number('1,234.5', '9,999.9') FROM sales
-- Text
SELECT id, substring(code FROM 'http|https'), regexp_replace(code, 'http|https', ''), regexp_match(code, 'http|https') FROM sales
SELECT id, (regexp_matches(code, '(\d)(\d)'))[2] FROM sales
SELECT id, string_to_array(item, NULL), trim(BOTH FROM item), item NOT LIKE ALL (ARRAY['t%', 'g%']), md5(item)::uuid FROM sales
SELECT count(*) FROM sales WHERE qty>-1 AND price>=-2
-- Constant and repeated keys are null in totals
SELECT 'web' AS channel, country, sum(qty) FROM sales GROUP BY ROLLUP (1, 2)
SELECT a, b, count(*) FROM (SELECT country AS a, country AS b FROM sales) t GROUP BY ROLLUP (a, b)
-- A condition protects an expression
SELECT country, sum(100 / qty) FILTER (WHERE qty > 0) FROM sales GROUP BY 1
SELECT id, sum(100 / qty) FILTER (WHERE qty > 0) OVER (PARTITION BY country) FROM sales
SELECT sum(CASE WHEN qty > 0 AND 100 / qty > 20 THEN 1 ELSE 0 END) FROM sales
SELECT count(*) FROM sales WHERE qty = 0 OR 100 / qty > 20
WITH t AS MATERIALIZED (SELECT code, CASE WHEN code ~ '^\d{1,4}$' THEN 'number' END AS kind FROM sales) SELECT count(*) FROM t WHERE kind = 'number' AND code::int > 100
SELECT count(*) FROM (SELECT 100 / qty AS unit FROM sales WHERE qty > 0) x WHERE unit > 20
WITH clean AS MATERIALIZED (SELECT code::int AS n FROM sales WHERE code ~ '^\d{1,4}$') SELECT count(*) FROM clean WHERE n > 100
SELECT (SELECT sum(b.code::int) FROM sales b WHERE b.code = a.code) FROM sales a WHERE code = '17'
-- Rows as values
SELECT count(DISTINCT (country, qty > 0)), count(*) FILTER (WHERE (country, id) > ('CZ', 50)) FROM sales
SELECT count(b.*) FROM sales a LEFT JOIN sales b ON b.id = a.qty
SELECT json_agg(x ORDER BY id)::jsonb FROM (SELECT id, country FROM sales WHERE id < 9) x
-- LATERAL, recursion and functions that give rows
SELECT c.id, l.price FROM customers c, LATERAL (SELECT price FROM sales WHERE customer = c.id ORDER BY id DESC LIMIT 1) l
SELECT c.id, l.* FROM customers c, LATERAL (SELECT count(*), sum(qty) FROM sales WHERE customer = c.id) l
SELECT sum(v) FROM sales, LATERAL (VALUES (price), (qty)) x(v)
WITH RECURSIVE chain AS (SELECT id, qty FROM sales WHERE id > 150 UNION SELECT s.id, s.qty FROM sales s JOIN chain c ON s.id = c.qty) SELECT * FROM chain
SELECT count(*) FROM (SELECT DISTINCT ON (country) country, unnest(ARRAY['in', 'out']) FROM sales ORDER BY country, id) x
-- Ordered sets and windows
SELECT country, mode() WITHIN GROUP (ORDER BY item), percentile_cont(ARRAY[0.25, 0.5]) WITHIN GROUP (ORDER BY qty), percentile_cont(0.5) WITHIN GROUP (ORDER BY sold - '2026-03-01') FROM sales GROUP BY 1
SELECT id, lag(qty, 1, qty) OVER (ORDER BY id) FROM sales
-- Reduced from random statements
SELECT country, count(*) FROM sales GROUP BY ROLLUP (1) HAVING country IS NOT NULL
SELECT id, rank() OVER (ORDER BY address) FROM sales
SELECT id, rank() OVER (ORDER BY packed - due) FROM sales
SELECT id, rank() OVER (ORDER BY tags) FROM sales
SELECT id, rank() OVER (ORDER BY raw) FROM sales
SELECT id, greatest(tags, ARRAY['gift']), least(ARRAY[qty], ARRAY[1]) FROM sales
SELECT string_agg(item, country ORDER BY id) FROM sales
WITH t AS (SELECT id FROM sales) TABLE t ORDER BY 1
SELECT qty, count(*) FROM (SELECT id, qty FROM sales ORDER BY id LIMIT 60) s WHERE qty > 4 GROUP BY 1
SELECT '10'::jsonb->0, '10'::jsonb->-1, '"a"'::jsonb->>0
SELECT NOT EXISTS (SELECT 1 FROM sales)
SELECT ('{1}'::int[])[1]
SELECT array_agg(id ORDER BY id) FROM (SELECT id FROM sales ORDER BY id DESC LIMIT 5) s
SELECT string_agg(id::text, ',' ORDER BY id DESC), array_agg(id ORDER BY id) FROM sales WHERE id < 5
SELECT regr_r2(y, x) FROM (VALUES (1, 1), (1, 2)) t(y, x)
SELECT * FROM (SELECT 2, address->>'city' FROM sales UNION ALL VALUES (0, 'CZ'), (NULL, NULL)) t(a, b) WHERE a > 1 AND b IS NULL
SELECT due, sum(price) FILTER (WHERE (qty, 'tea') IN (SELECT id::int, address->>'city' FROM sales WHERE is_paid)) FROM sales GROUP BY 1
SELECT id, lag(1 = 1, 1, is_paid) OVER (ORDER BY id) FROM sales
SELECT count(*) FROM sales WHERE qty IN ((SELECT 1), 2)
SELECT mode() WITHIN GROUP (ORDER BY (SELECT i.customer FROM sales i WHERE i.id = s.qty)) FROM sales s
SELECT id, percent_rank() OVER (ORDER BY TIMESTAMP '2026-03-29'), sum(qty) OVER (ORDER BY customer) FROM sales
SELECT array_agg(id ORDER BY CASE WHEN weight >= 0 THEN sqrt(weight) END, id) FROM sales
SELECT id FROM sales WHERE address->>'city' = 'Brno'
SELECT count(*) FROM (SELECT address->>'city' AS city FROM sales) t WHERE city = 'Brno'
SELECT count(*) FROM (SELECT 2 AS a, address->>'city' AS city FROM sales) t WHERE a > 1 AND city IS NULL
SELECT n FROM (SELECT (SELECT max(i.id::int) FROM sales i WHERE i.id = s.qty) / s.qty AS n FROM sales s WHERE s.qty <> 0) t JOIN customers c ON c.id = t.n WHERE n > 1
SELECT array_agg(qty ORDER BY id) FILTER (WHERE random() < 2) FROM sales
SELECT json_agg(qty ORDER BY id)::jsonb FROM (SELECT * FROM sales ORDER BY id DESC LIMIT 60) s WHERE is_paid
SELECT array_agg(id ORDER BY qty + (SELECT max(qty) FROM sales), id) FROM sales GROUP BY ROLLUP (country)
SELECT array_agg(2 ORDER BY (SELECT 0))
SELECT qty, id FROM sales s WHERE EXISTS (SELECT FROM sales i WHERE i.qty > s.customer) AND qty BETWEEN 11 AND is_paid::int
SELECT qty, count(*) FROM (SELECT id, qty FROM sales ORDER BY id OFFSET 60) s WHERE qty > 4 GROUP BY 1
SELECT id FROM (SELECT id, qty FROM sales ORDER BY id DESC OFFSET 150) s ORDER BY qty, id OFFSET 1
SELECT count(*) FROM sales HAVING false
SELECT count(*) FROM (SELECT random() AS r FROM sales) t WHERE r < 0.5 AND r >= 0.5
SELECT id, row_number() OVER (PARTITION BY raw ORDER BY id) FROM (SELECT * FROM sales ORDER BY id DESC OFFSET 90) s
SELECT qty, rank() OVER (ORDER BY qty) FROM (SELECT DISTINCT qty FROM sales ORDER BY 1 DESC OFFSET 5) s
SELECT qty, rank() OVER (ORDER BY qty) FROM (SELECT qty FROM sales UNION SELECT 77 ORDER BY 1 DESC OFFSET 5) s
SELECT id, ARRAY(SELECT i.id FROM sales i WHERE i.customer = s.customer ORDER BY i.id OFFSET 2) FROM sales s
-- The order of a subquery, which people rely on, and forms from other people's queries.
with t as (select customer,id from sales order by customer,id desc) select distinct on (customer) customer,id from t order by customer
select distinct on (k) k,v from (select * from (values (1,1),(1,3),(1,2)) t(k,v) order by k,v desc) s
with a as (select id from sales where id<8 order by id desc), b as (select * from a) select array_agg(id) from b
with a as (select id,customer from sales order by id desc), b as (select * from a where id<40) select customer,string_agg(id::text,'>') from b group by 1
select id,lag(id) over (partition by customer) from (select customer,id from sales order by customer,id) s
select v,row_number() over (partition by k) from (select * from (values (1,1),(1,3),(1,2)) t(k,v) order by k,v desc) s
select to_timestamp('2026-01-01 10:00:00.123456','YYYY-MM-DD HH24:MI:SS.FF3')
select ('[7,8]'::jsonb)['1'],('5'::jsonb)[0]
select to_timestamp('2026-01-02 30','YYYY-MM-DD TZM')
select width_bucket(0,-1e90::float8,1,5)
select ntile(null) over (order by id) from customers
select generate_series(0,1,0.25)
select make_interval(days := 2)
select '2026-03-02 10:00 America/New_York'::timestamptz
select '03-15-2026'::date
select 'Mon, 02 Mar 2026 10:00:00 GMT'::timestamptz
select sold at time zone 'AEST' from sales
select any_value(country) from sales where country='CZ'
select array_replace(tags,'new','x') from sales
with a as (select id, customer from sales order by id desc limit 50) select (select array_agg(id) from a), (select array_agg(customer) from a where id > 120)
select array_agg(id) from (select * from (select id from sales order by id desc) a where id % 2 = 0 limit 5) b
select c.id, (select s.id from (select * from sales order by id desc) s where s.customer = c.id limit 1) from customers c
select c.id, array(select s.id from (select * from sales order by id desc) s where s.customer = c.id) from customers c
select count(*) from customers c where exists (select from (select * from sales order by id desc) s where s.customer = c.id)
select sum(n) from (select code, code::int n from (select * from sales order by id) a) b where code ~ '^[0-9]{1,4}$'
select width_bucket(x / 10.0::float8, 0, 1, 10), width_bucket(x / 10.0::float8, 3, 0, 30) from generate_series(-1, 31) x
SELECT to_char(date '0001-01-01' - 400, 'YYYY CC')
SELECT 1 FROM pg_index WHERE false HAVING true
