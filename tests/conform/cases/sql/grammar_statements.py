"""The clauses and shapes of random statements. `grammar.py` explains the notation.

Each statement has one right answer. Its last ORDER BY, and any above a LIMIT, orders all rows that differ. Values whose last
digits depend on the order of rows or on a library are only shown, and nothing is computed from them.
"""

# ruff: noqa: E501

AGGREGATES = {
    "exact": """
        count(*) ; count({any}) ; sum({int}) ; sum({long}) ; sum({num}) ; sum(s.big) ; sum(s.weight) ; sum({span}) ; sum(s.qty + 1)
        {extreme}({ranked}) ; {extreme}({ranked}) ; {extreme}({ranked}) ; bool_or({bool}) ; bool_and({bool}) ; every({bool})
    """,
    "extreme": "min ; max",
    "ranked": "{int} ; {long} ; {num} ; {real} ; {text} ; {time} ; {local} ; {date} ; {texts} ; {ints} ; {normal_span}",
    "rounded": """
        avg({int}) ; avg({num}) ; avg(abs({real})) ; sum(abs({real})) ; avg({span}) ; avg(s.big % 1000000)
        {spread}({num}) ; {spread}({int}) ; {spread}(s.weight) ; {relation}(s.share, s.qty)
    """,
    "spread": "stddev ; stddev_samp ; stddev_pop ; variance ; var_samp ; var_pop",
    "relation": "corr ; covar_samp ; covar_pop ; regr_slope ; regr_intercept ; regr_r2",
    "filter": "{nothing} ; {nothing} ; FILTER (WHERE {bool})",
    "guarded": "sum(100 / s.qty) FILTER (WHERE s.qty <> 0) ; max(s.code::int) FILTER (WHERE {is_number})",
    "of_distinct": """
        count(DISTINCT {any}) ; count(DISTINCT {any}) ; count(DISTINCT ({any}, {any})) ; sum(DISTINCT {int}) ; avg(DISTINCT {num})
        string_agg(DISTINCT {text}, ',') ; array_agg(DISTINCT {scalar}) ; array_agg(DISTINCT s.item ORDER BY s.item {direction})
    """,
    "scalar": "{int} ; {num} ; {text} ; {date} ; {bool} ; {normal_span}",
    "in_order": """
        array_agg({scalar} ORDER BY {any} {direction}, s.id) ; string_agg({text}, {separator} ORDER BY s.id {direction})
        jsonb_agg({printed} ORDER BY s.id) ; jsonb_object_agg(coalesce({text}, '?'), {printed} ORDER BY s.id)
        mode() WITHIN GROUP (ORDER BY {key} {direction}) ; percentile_disc({fraction}) WITHIN GROUP (ORDER BY {scalar} {direction})
        percentile_cont({fraction}) WITHIN GROUP (ORDER BY {real} {direction}) ; percentile_cont({fraction}) WITHIN GROUP (ORDER BY {normal_span})
    """,
    "separator": "',' ; '' ; NULL ; s.country",
    "fraction": "0 ; 0.5 ; 0.9 ; 1 ; ARRAY[0.25, 0.5]",
    "aggregate": """
        {exact} {filter} ; {exact} {filter} ; {exact} ; {rounded} {filter} ; {of_distinct} {filter} ; {in_order} {filter} ; {exact} ; {rounded}
        {of_distinct} ; {in_order} ; {guarded} ; json_agg({int} ORDER BY s.id)::jsonb ; sum({num}) / NULLIF(count({any}), 0)
    """,
    "aggregates": "{aggregate} ; {aggregate}, {aggregate} ; {aggregate}, {aggregate}, {aggregate}",
    "having": """
        {nothing} ; {nothing} ; {nothing} ; {nothing} ; HAVING count(*) > 2 ; HAVING {exact} IS {not} NULL
        HAVING sum(s.qty) <> 0 AND sum(s.price) / sum(s.qty) > 5
    """,
    "sets": "ROLLUP (1, 2) ; CUBE (1, 2) ; 1, ROLLUP (2) ; GROUPING SETS ((1), (2), ()) ; GROUPING SETS ((1, 2), (1), (1))",
}

WINDOWS = {
    "partition": "{nothing} ; PARTITION BY {any} ; PARTITION BY s.country ; PARTITION BY s.customer, {bool}",
    "total_order": "ORDER BY s.id {direction} ; ORDER BY {any} {direction}, s.id",
    "bounds": """
        2 PRECEDING ; BETWEEN 1 PRECEDING AND 1 FOLLOWING ; BETWEEN 3 PRECEDING AND 1 PRECEDING ; BETWEEN 1 FOLLOWING AND 3 FOLLOWING
        BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING ; BETWEEN 2 FOLLOWING AND UNBOUNDED FOLLOWING ; BETWEEN 0 PRECEDING AND 0 FOLLOWING ; {open_bounds}
    """,
    "open_bounds": "UNBOUNDED PRECEDING ; CURRENT ROW ; BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING ; BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING",
    "time_bounds": """
        '1 day' PRECEDING ; '3 days'::interval PRECEDING ; BETWEEN INTERVAL '1 hour' PRECEDING AND INTERVAL '24 hours' FOLLOWING
        BETWEEN CURRENT ROW AND '1 week' FOLLOWING
    """,
    "frame_of_rows": "{total_order} ; {total_order} ROWS {bounds} ; {total_order} ROWS {bounds}",
    "frame_of_peers": """
        {nothing} ; ORDER BY {any} {direction} ; ORDER BY {any} {direction}, {any} RANGE {open_bounds} ; ORDER BY {any} {direction} GROUPS {bounds}
        ORDER BY {number} {direction} RANGE {bounds} ; ORDER BY {moment} {direction} RANGE {time_bounds}
    """,
    "number": "{int} ; {long} ; {num} ; {real}",
    "moment": "s.sold ; {time} ; {local} ; {date}",
    "ranking": "rank() ; dense_rank() ; percent_rank() ; cume_dist()",
    "by_position": """
        row_number() ; ntile(7) ; lag({any}) ; lead({any}, {small}) ; lag({A}, {small}, {A}) ; lead({A}, 2, {A})
        first_value({any}) ; last_value({any}) ; nth_value({any}, 2) ; array_agg({int}) ; string_agg({text}, ',')
    """,
    "sliding": "{exact} {filter} ; {exact} {filter} ; {exact} ; {rounded} {filter} ; {guarded}",
    "window": """
        {ranking} OVER ({partition} ORDER BY {any} {direction}) ; {by_position} OVER ({partition} {frame_of_rows})
        {sliding} OVER ({partition} {frame_of_rows}) ; {sliding} OVER ({partition} {frame_of_peers}) ; {sliding} OVER ({partition} {frame_of_peers})
    """,
}

SOURCES = {
    # No two rows of these have the same `s.id`.
    "sales": """
        sales s ; sales s ; sales s ; "public"."sales" "s" ; (SELECT * FROM sales s WHERE {bool}) s
        (SELECT * FROM sales s {total_order} LIMIT 60 OFFSET 2) s ; (SELECT * FROM sales s {total_order} OFFSET 90) s
    """,
    # A null `s.id` is either one sale or a row without a sale, so outer joins leave that sale out.
    "source": """
        {sales} ; {sales} ; {sales} ; {sales} ; {sales} JOIN customers c ON {on} ; {sales} LEFT JOIN customers c ON {on}
        (SELECT * FROM sales WHERE id >= 0) s {join} customers c ON c.id = s.customer AND {bool}
    """,
    "join": "JOIN ; LEFT JOIN ; RIGHT JOIN ; FULL JOIN",
    "on": """
        c.id = s.customer ; c.id = s.customer AND c.segment = 'shop' ; c.id = {int} AND {bool} ; c.name = s.item AND c.since < s.due
        c.id IS NOT DISTINCT FROM s.customer ; c.id = s.customer OR c.id = s.qty ; c.id < s.qty
    """,
    # Each has a column `l.v`.
    "lateral": """
        (SELECT {any@i} AS v FROM sales i WHERE {tie} ORDER BY i.id {direction} LIMIT 2) l ; (SELECT {exact@i} AS v FROM sales i WHERE {tie}) l
        (SELECT count(*) AS v FROM sales i WHERE {tie} GROUP BY i.is_paid) l ; (SELECT DISTINCT i.country AS v FROM sales i WHERE {tie}) l
        (SELECT rank() OVER (ORDER BY i.qty) AS v FROM sales i WHERE i.customer = s.customer) l ; (VALUES ({A}), ({A})) l(v)
        (SELECT {any} AS v WHERE {bool}) l ; (SELECT {K} AS v {set_operation} SELECT {K@i} FROM sales i WHERE i.id = s.qty) l
        {rows} l(v) ; {rows} l(v) ; {rows} WITH ORDINALITY l(v, n) ; jsonb_each({object}) l(k, v) ; jsonb_each_text({object}) l(k, v)
        jsonb_to_record({object}) l(v int, n text, "in" jsonb) ; jsonb_to_recordset(s.doc::jsonb->'items') l(v text, sku text, q int)
    """,
    "rows": """
        unnest({texts}) ; unnest({ints}) ; generate_series(1, {int} % 4) ; generate_series(s.sold, s.sold + '2 days', '1 day')
        jsonb_array_elements({list}) ; jsonb_array_elements_text({list}) ; jsonb_object_keys({object})
        regexp_matches({text}, '{regexp}', 'g') ; regexp_split_to_table({text}, '{regexp}') ; string_to_table({text}, 'e')
    """,
}

CLAUSES = {
    "key": "{K}",
    # Of equal values that look different, such as 1 month and 30 days or JSON's 10 and 10.0, any may stand for a group.
    "normal_span": "justify_interval({span})",
    "normal_json": "s.address ; (s.doc::jsonb->'list') ; (s.doc::jsonb->'in') ; to_jsonb({int})",
    "shown": "{any} ; {any} ; {any} ; {text} ; {text} ; {bool} ; {bool} ; {only_shown}",
    "only_shown": """
        {num} / NULLIF({num}, 0) ; sqrt(abs({num})) ; power(abs({num}), 0.3) ; s.qty::numeric ^ 20 ; cbrt({real}) ; exp(s.share) ; ln(abs({real}) + 1)
        sin({real}) ; cos({real}) ; tan(s.share) ; asin(s.share) ; acos(s.share) ; atan({real}) ; atan2(s.weight, s.qty) ; degrees({real})
        md5({text})::uuid ; COALESCE({time}, 'infinity') + {span} ; COALESCE({local}, '-infinity')::date ; {local}::time ; s.share * {int}
    """,
    "where": "{nothing} ; WHERE {bool} ; WHERE {bool} ; WHERE {bool} {and} {bool}",
    "direction": "{nothing} ; DESC ; NULLS FIRST ; DESC NULLS LAST",
    "limit": "{nothing} ; LIMIT 3 ; LIMIT 1000 ; LIMIT 20 OFFSET 3 ; OFFSET 2 ; FETCH FIRST 1 ROW ONLY",
    "by_one": "{nothing} ; ORDER BY 1 {direction} {limit}",
    "by_two": "{nothing} ; ORDER BY 1 {direction}, 2 {direction} {limit} ; ORDER BY 2 {direction}, 1 {direction} {limit}",
    "set_operation": "UNION ; UNION ALL ; INTERSECT ; INTERSECT ALL ; EXCEPT ; EXCEPT ALL",
    "union": "UNION ; UNION ALL",
    "materialized": "{nothing} ; MATERIALIZED ; NOT MATERIALIZED",
}

STATEMENTS = {
    "statement": "{plain} ; {plain} ; {grouped} ; {grouped} ; {grouped} ; {windowed} ; {joined} ; {joined} ; {combined} ; {nested}",
    "plain": """
        SELECT s.id, {shown}, {shown}, {shown} FROM {source} {where} {by_one}
        SELECT s.id, {shown}, {shown} FROM sales s
        SELECT {any}, s.id FROM {source} {where} {by_two}
        SELECT DISTINCT {key}, {key} FROM {source} {where} {by_two}
        SELECT DISTINCT ON (1) {any}, s.id, {shown} FROM {source} {where} ORDER BY 1 {direction}, 2 {direction} {limit}
        SELECT s.id FROM sales s WHERE {A} {cmp} {A}
        SELECT s.id, {rows} FROM {sales} {where}
    """,
    "grouped": """
        SELECT {aggregates} FROM {source} {where} {having}
        SELECT {key}, {aggregates} FROM {source} {where} GROUP BY 1 {having} {by_one}
        SELECT {key}, {key}, {aggregates} FROM {source} {where} GROUP BY 1, 2 {having} {by_two}
        SELECT min(s.id), {aggregates} FROM {source} {where} GROUP BY {any}
        SELECT {key}, {key}, {aggregates} FROM {source} {where} GROUP BY {sets} {having}
        SELECT s.country, s.is_paid, grouping(s.country, s.is_paid), {aggregate} FROM {source} {where} GROUP BY {sets} HAVING s.country IS {not} NULL
        SELECT {key}, {extreme}({ranked}) FROM {source} {where} GROUP BY 1 {by_two}
        SELECT {extreme}({ranked}) FROM {source} {where} GROUP BY {any} ORDER BY 1 {direction} {limit}
    """,
    "windowed": """
        SELECT s.id, {window} FROM {sales} {where} {by_one}
        SELECT s.id, {window}, {window} FROM {sales} {where}
        SELECT s.id, {sliding} OVER w, {by_position} OVER w FROM {sales} WINDOW w AS ({partition} {frame_of_rows}) {by_one}
        SELECT s.id, w FROM (SELECT s.*, {window} AS w FROM sales s) s {where}
        SELECT id, n FROM (SELECT s.id, row_number() OVER ({partition} {total_order}) AS n FROM {sales}) t WHERE n {cmp} 2
        SELECT {key}, rank() OVER (ORDER BY {exact} {direction}), sum(count(*)) OVER () FROM {source} GROUP BY 1 {by_one}
    """,
    "joined": """
        SELECT s.id, c.id, c.name, {shown} FROM {sales} {join} customers c ON {on} {where}
        SELECT c.segment, count(s.*), {exact} FROM {sales} {join} customers c ON {on} WHERE {bool} {and} c.name IS {not} NULL GROUP BY 1
        SELECT count(*), sum(s.id), sum(o.id) FROM {sales} {join} sales o ON {A} = {A@o} WHERE {bool} {and} {bool@o}
        SELECT s.id, o.id FROM {sales} {join} customers c ON c.id = s.customer {join} sales o ON o.id = c.id AND {bool@o} {where} {by_two}
        SELECT c.id, {exact} FROM {sales} CROSS JOIN customers c WHERE {on} GROUP BY 1
        SELECT * FROM (SELECT {K} AS k, {exact} AS x FROM sales s GROUP BY 1) a {join} (SELECT {K} AS k, 1 AS y FROM sales s {where}) b USING (k)
        SELECT * FROM (SELECT s.customer AS id, {any} AS x FROM sales s {where}) a NATURAL {join} (SELECT id, segment FROM customers) b
        SELECT s.id, l.* FROM {sales}, LATERAL {lateral} {where}
        SELECT s.id, l.* FROM {sales} LEFT JOIN LATERAL {lateral} ON true {where}
        SELECT s.id, l.* FROM {sales} LEFT JOIN LATERAL {lateral} ON {bool} {and} l.v IS NOT NULL
    """,
    "combined": """
        SELECT {K}, {int} FROM {sales} {where} {set_operation} SELECT {K}, {number} FROM {sales} {where} {by_two}
        SELECT {K} FROM sales s {where} {set_operation} SELECT {K} FROM sales s {set_operation} SELECT {K} FROM sales s {where} {by_one}
        (SELECT {K} FROM sales s ORDER BY 1 {direction} LIMIT 30) {set_operation} SELECT NULL {by_one}
        SELECT count(*), count(v) FROM (SELECT {A} AS v FROM sales s {set_operation} SELECT {A} FROM sales s {where}) t
        SELECT * FROM (SELECT {int}, {text} FROM sales s {set_operation} VALUES (0, 'CZ'), (NULL, NULL)) t(a, b) WHERE a {cmp} 1 {and} b IS {not} NULL
    """,
    "nested": """
        WITH t AS {materialized} (SELECT {key} AS k, {exact} AS v FROM {source} GROUP BY 1) SELECT a.k, b.v FROM t a {join} t b ON a.k = b.k AND a.v >= b.v
        WITH t AS {materialized} (SELECT * FROM sales s {where}) SELECT s.id, (SELECT count(*) FROM t i WHERE {tie}) FROM t s {where}
        WITH t AS (SELECT s.id, random() AS v FROM {sales} {where}) SELECT count(*) FROM t a JOIN t b USING (id, v)
        WITH t AS {materialized} (SELECT s.*, s.code::int AS n FROM sales s WHERE {is_number}) SELECT s.id, n FROM t s WHERE n {cmp} {int}
        SELECT t.id, c.name FROM (SELECT s.id, {int} / s.qty AS n FROM {source} WHERE s.qty <> 0) t {join} customers c ON c.id = t.n WHERE n > 1
        SELECT s.id, (SELECT sum(i.code::int) FROM sales i WHERE i.code = s.code) FROM {source} WHERE {is_number}
        WITH RECURSIVE t(n, d) AS (SELECT {int}, 0 FROM sales s {where} {union} SELECT {int}, d + 1 FROM t JOIN sales s ON s.id = t.n WHERE d < 3) TABLE t {by_two}
        WITH RECURSIVE t(n) AS (VALUES ({small}) UNION SELECT s.qty FROM sales s, t WHERE s.customer = t.n AND {bool}) SELECT n, (SELECT count(*) FROM t) FROM t
        SELECT to_jsonb(t), row_to_json(t)::jsonb, t IS NULL FROM (SELECT {printed} AS a, {printed} AS b FROM {sales} {where}) t
        SELECT count(t.*), count(DISTINCT t) FROM customers c LEFT JOIN (SELECT s.customer, {any} AS v FROM sales s {where}) t ON t.customer = c.id
        SELECT count(*) FROM ({grouped}) t
        SELECT id FROM (SELECT s.id, {A} AS a, {A} AS b FROM {source}) t WHERE a {cmp} b {and} a IS {not} NULL
        SELECT * FROM (SELECT {key} AS a, {key} AS b, {exact} AS v FROM {source} GROUP BY {sets}) t WHERE a IS {not} NULL {and} v IS {not} NULL
    """,
}
