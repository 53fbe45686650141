"""The expressions of random statements, by their type. `grammar.py` explains the notation.

No expression fails on any row: what could fail stands behind a condition, so that an error is always a fault.
"""

# ruff: noqa: E501

LEAVES = {
    "int": "s.qty ; s.qty ; s.customer ; s.customer ; s.id::int ; 2::int ; 0::int ; -3::int ; (s.address->>'zip')::int % 97",
    "long": "s.id ; s.id % 7 ; s.big / 1000000 ; s.qty::bigint",
    "num": "s.price ; s.price ; s.price ; 1.5::numeric ; 0.07 ; 100.00::numeric(5,2)",
    "real": "s.weight ; s.weight ; s.share::float8 ; 2.5::float8",
    "text": "s.country ; s.country ; s.item ; s.item ; s.code ; s.address->>'city' ; 'tea'::text ; s.tags[1]",
    "bool": "s.is_paid ; s.is_paid ; s.qty > 4 ; s.qty>-1 ; s.country = 'CZ' ; s.country <> 'DE' ; s.item IS NULL ; s.id < 0 ; s.id < 90 ; 1 = 1",
    "time": "s.sold ; s.sold ; s.sold ; TIMESTAMPTZ '2026-03-29 02:30:00+01'",
    "local": "s.packed ; s.packed ; s.packed ; TIMESTAMP '2026-06-30 12:00:00'",
    "date": "s.due ; s.due ; s.due ; DATE '2026-05-31'",
    "span": "s.packed - s.due ; age(s.packed, '2024-02-29') ; s.qty * INTERVAL '12 hours' ; INTERVAL '{step}'",
    "json": """s.doc::jsonb ; s.doc::jsonb->'n' ; s.doc::jsonb->'n' ; s.doc::jsonb->'list' ; s.address ; '10'::jsonb""",
    "object": """s.doc::jsonb ; s.doc::jsonb ; s.address ; '{"n": 0, "a": null}'::jsonb""",
    "list": """s.doc::jsonb->'items' ; to_jsonb(s.tags) ; '[1, "a", null]'::jsonb""",
    "texts": "s.tags ; s.tags ; ARRAY[s.country, s.item] ; ARRAY['gift']",
    "ints": "ARRAY[s.qty, s.customer] ; ARRAY[s.qty] ; ARRAY[1, 2, 7] ; '{}'::int[]",
    "bytes": r"s.raw ; s.raw ; '\x00ff'::bytea",
}

OF_ANY_TYPE = """
    COALESCE({T}, {T}) ; NULLIF({T}, {T}) ; GREATEST({T}, {T}) ; LEAST({T}, {T})
    CASE WHEN {bool} THEN {T} ELSE {T} END ; CASE WHEN {bool} THEN {T} END ; CASE {int} WHEN 0 THEN {T} WHEN {int} THEN {T} ELSE {T} END
"""

FORMS = {
    "int": """
        {int} + {int} ; {int} - {int} ; {int} % 100 * ({int} % 100) ; {int} / NULLIF({int}, 0) ; {int} % 5 ; -{int} ; abs({int}) ; mod({int}, 3)
        {int} * 0 ; {int#1} - {int#1} ; {num}::int ; ({long} % 1000)::int ; {bool}::int ; s.qty::smallint + 1 ; {int} & {int}
        CAST(EXTRACT({part} FROM {time}) AS integer) ; EXTRACT({part} FROM {date})::int ; {date} - {date}
        length({text}) ; strpos({text}, 'e') ; position({text} IN {text}) ; ascii({text}) ; regexp_count({text}, '{regexp}') ; length({bytes})
        width_bucket({num}, 0, 500, 7) ; width_bucket({real}, 0, 64, 8) ; num_nulls({any}, {any})
        cardinality({texts}) ; array_length({ints}, 1) ; array_position({texts}, {text}) ; {ints}[{int}] ; jsonb_array_length({list})
        CASE WHEN {is_number} THEN s.code::int END ; CASE WHEN {int#1} = 0 THEN 0 ELSE {int} / {int#1} END
        CASE WHEN length({bytes#1}) > 0 THEN get_byte({bytes#1}, 0) END ; COALESCE(s.qty, 10 / s.qty)
        CASE jsonb_typeof({json#1}) WHEN 'array' THEN jsonb_array_length({json#1}) END
    """,
    "long": "{long} + {int} ; {long} / NULLIF({long}, 0) ; {real}::bigint % 1000 ; s.big % NULLIF({int}, 0) ; EXTRACT(epoch FROM {time})::bigint",
    "num": """
        {num} + {num} ; {num} - {int} ; {num} * s.qty ; {num} % 7 ; round({num} / NULLIF({int}, 0), 4) ; div({num}, 2.5)
        round({num}, {small}) ; floor({num} / 12.5) ; ceil({num}) ; abs({num}) ; trunc({num}) ; trunc({num}, {small}) ; sign({num})
        CAST({num} AS numeric(18,1)) ; {int}::numeric ; s.weight::numeric ; EXTRACT(hour FROM {local}) ; EXTRACT({span_part} FROM {span})
        round(sqrt(abs({num})), 6) ; round(ln(abs({num}) + 1), 6) ; round(log(abs({num}) + 1), 6) ; round(exp({num} % 5), 6) ; round(power({num} % 9, 3), 6)
        CASE WHEN s.price > 0 THEN round(log(2, s.price), 6) END ; CASE WHEN s.qty <> 0 THEN round({num} / s.qty, 3) END
        CASE WHEN jsonb_typeof({json#1}) = 'number' THEN {json#1}::numeric % 1000 END ; to_number(to_char(s.price, 'S9,990.99'), 'S9,999.99')
    """,
    "real": """
        {real} + s.price ; abs({real}) * {int} ; {real} / NULLIF({int}, 0) ; -{real} ; floor({real}) ; ceil({real}) ; round({real}) ; sign({real})
        CAST({int} AS double precision) ; {num}::float8 ; sqrt(abs({real})) ; power(s.qty, 2) ; date_part('{part}', {local})
        CASE WHEN {real#1} >= 0 THEN sqrt({real#1}) END
    """,
    "text": r"""
        {text} || {text} ; {text} || {int} ; concat({text}, {bool}) ; concat_ws({text}, {int}, {text}) ; format('%s: %L', {text}, {text})
        lower(s.country) ; upper(s.code) ; initcap(s.code) ; reverse({text}) ; repeat({text}, {small}) ; chr(abs({int}) % 500 + 32)
        substring({text} from {small} for 3) ; left({text}, {int}) ; right({text}, {small}) ; split_part({text}, 'e', 2) ; split_part({text}, {text}, -1)
        trim({text}) ; trim(BOTH FROM {text}) ; trim(LEADING '0t' FROM {text}) ; lpad({text}, {int} % 9, {text}) ; rpad({text}, 5)
        replace({text}, {text}, '-') ; translate({text}, 'aež', 'A_') ; overlay({text} placing {text} from 2 for 1) ; quote_ident({text}) ; quote_literal({text})
        substring({text} FROM '{regexp}') ; regexp_substr({text}, '{regexp}') ; regexp_replace({text}, '{regexp}', '<\&\1>', 'g') ; regexp_replace({text}, '{regexp}', '')
        {int}::text ; {date}::text ; {time}::text ; {span}::text ; {real}::text ; {num}::numeric(20,2)::text ; {json}::text ; {texts}::text ; ROW({int}, {text})::text
        to_char({time}, '{time_format}') ; to_char({date}, '{time_format}') ; to_char({span}, '{span_format}')
        to_char({num}, '{number_format}') ; to_char({int}, '{number_format}') ; to_char(s.big, 'FM0000000000000000000')
        md5({text}) ; md5({text})::uuid::text ; encode({bytes}, '{encoding}') ; convert_from(convert_to({text}, 'UTF8'), 'UTF8')
        {json}->>'{field}' ; {json}->>{small} ; {json} #>> {path} ; jsonb_typeof({json}) ; jsonb_pretty({json}) ; jsonb_extract_path_text({json}, 'in', 'ok')
        array_to_string({texts}, ',') ; array_to_string({ints}, {text}, '?') ; {texts}[{small}] ; current_setting('TimeZone')
    """,
    "bool": """
        {any} IS NULL ; {any} IS NOT NULL ; {A} {cmp} {A} ; {A} {cmp} {A} ; {A} {cmp} {A} ; {A#1} {cmp} {A#1} ; {A} IS {not} DISTINCT FROM {A}
        {A} {not} BETWEEN {A} AND {A} ; {A} {not} IN ({A}, {A})
        {num} {cmp} {int} ; {real} {cmp} {num} ; {long} {cmp} {num} ; {local} {cmp} {time} ; {date} {cmp} {local} ; {time} >= '2026-04-01'
        {bool} AND {bool} ; {bool} AND {bool} ; {bool} OR {bool} ; {bool} OR {bool} ; NOT {bool} ; NOT {bool} ; {bool} IS {not} {truth}
        {bool#1} {and} NOT {bool#1} ; {bool#1} {and} ({bool#1} {and} {bool}) ; {bool} {and} NULL ; {int#1} {cmp} {small} {and} {int#1} {cmp} {small}
        {text} {not} IN ({text_list}) ; {int} {not} IN ({int_list}) ; s.country {not} IN ({text_list}) {and} s.country {not} IN ({text_list})
        {int#1} {not} IN ({int_list}) {and} {int#1} {not} IN ({int_list}) ; s.qty = 1 OR s.qty = 2 OR s.qty {not} IN ({int_list})
        {text} {not} LIKE '{like}' ; {text} {not} ILIKE '{like}' ; {text} {not} LIKE {all} (ARRAY['{like}', '{like}']) ; starts_with({text}, {text})
        {text} {not} SIMILAR TO '%(ea|Z|[0-9])' ; {text} {matches} '{regexp}' ; regexp_like({text}, '{regexp}')
        {text} {cmp} {all} ({texts}) ; {int} {cmp} {all} ({ints}) ; {texts} @> {texts} ; {ints} && {ints} ; {json} ? '{field}' ; {json} @> {json}
        ({A}, {int}) {cmp} ({A}, {int}) ; ({text}, {int}) {not} IN (('CZ', 1), ('DE', 0), ('US', NULL)) ; ({any}, {any}) IS {not} NULL
        ({A}, {text}) IS DISTINCT FROM ({A}, {text}) ; COALESCE({time}, 'infinity') > {time} ; isfinite(COALESCE({date}, '-infinity'))
        {is_number} AND s.code::int {cmp} {int} ; NOT {is_number} OR s.code::int > 10 ; s.qty <> 0 AND {int} / s.qty > 1 ; s.qty = 0 OR s.price / s.qty > 20
        random() < 2 ; gen_random_uuid() <> gen_random_uuid() ; {time} < now() + INTERVAL '500 years' ; {date} > current_date - 200000
    """,
    "time": """
        date_trunc('{unit}', {time}) ; date_trunc('{unit}', {time}, '{zone}') ; date_trunc('{unit}', {date}) ; date_bin('90 minutes', {time}, '2026-02-01')
        {time} + {span} ; {time} - INTERVAL '{step}' ; {local} AT TIME ZONE '{zone}' ; {local}::timestamptz ; {time}::timestamptz(0)
        to_timestamp(1774746000 + {int} % 999 * 1800) ; to_timestamp(to_char({local}, 'YYYY-MM-DD HH24:MI'), 'YYYY-MM-DD HH24:MI')
    """,
    "local": """
        date_trunc('{unit}', {local}) ; {local} - {span} ; {time} AT TIME ZONE '{zone}' ; {date} + {span} ; CAST({time} AS timestamp) ; {local}::timestamp(0)
        make_timestamp(2026, 3, 29, abs({int}) % 24, 30, 1.5) ; {date} + make_time(abs({int}) % 24, 5, 0) ; {date} + {local}::time
    """,
    "date": """
        CAST({time} AS date) ; {local}::date ; {date} + s.qty ; {date} - 7 ; make_date(2026, abs({int}) % 12 + 1, 28)
        to_date(to_char({date}, 'DD Mon YYYY'), 'DD Mon YYYY') ; CASE WHEN s.code LIKE '____-__-__' THEN s.code::date END
    """,
    "span": """
        {time} - {time} ; age({time}, {time}) ; age({local}, {local}) ; {span} + {span} ; -{span} ; {span} * {small} ; {span} / 4 ; {span} * 1.5
        justify_interval({span}) ; justify_hours({span}) ; make_interval(0, s.qty, 0, {int} % 99) ; make_interval(hours => {int} % 99) ; date_trunc('hour', {span})
    """,
    "json": """
        {object} ; {list} ; {json}->'{field}' ; {json}->{small} ; {json} #> {path} ; {json} || {json} ; jsonb_extract_path({json}, '{field}')
        to_jsonb({printed}) ; jsonb_strip_nulls({json})
    """,
    "object": """
        {object} || {object} ; {object} - '{field}' ; {object} - {texts} ; {object} #- {path} ; jsonb_set({object}, {path}, {json}, {bool})
        jsonb_build_object('n', {printed}, 'in', {object}) ; jsonb_strip_nulls({object}) ; row_to_json(ROW({int}, {text}))::jsonb
    """,
    "list": """
        jsonb_build_array({printed}, {printed}) ; {list} || {json} ; {list} - {int} ; {list} - 'gift' ; to_jsonb({ints})
        jsonb_insert({list}, ARRAY['{small}'], {json}, {bool}) ; jsonb_set({list}, ARRAY['{small}'], {json})
    """,
    "texts": """
        ARRAY[{text}, {text}] ; array_append({texts}, {text}) ; array_cat({texts}, {texts}) ; array_remove({texts}, {text}) ; {texts}[{small}:2]
        string_to_array({text}, {text}) ; regexp_match({text}, '{regexp}') ; regexp_split_to_array({text}, '{regexp}') ; {ints}::text[]
    """,
    "ints": "ARRAY[{int}, {int}] ; {ints} || {int} ; {ints} || {ints} ; array_remove({ints}, {int})",
    "bytes": "convert_to({text}, 'UTF8') ; sha256({bytes}) ; {bytes} || {bytes} ; decode(encode({bytes}, '{encoding#1}'), '{encoding#1}')",
}

SUBQUERIES = {
    "int": """
        SELECT max({int@i}) FROM sales i WHERE {tie} ; SELECT {int@i} FROM sales i WHERE i.id = s.qty
        SELECT sum(100 / i.qty)::int FROM sales i WHERE {tie} AND i.qty <> 0 ; SELECT min(e) FROM unnest({ints}) e
        CASE WHEN s.qty <> 0 THEN (SELECT max(100 / i.qty) FROM sales i WHERE i.qty = s.qty) END
    """,
    "long": """
        SELECT count(*) FROM sales i WHERE {tie} ; SELECT count({any@i}) + 1 FROM sales i WHERE {tie} HAVING count(*) {cmp} 2
        SELECT coalesce(sum(i.qty), -1) FROM sales i WHERE {tie} ; SELECT count(*) FROM customers k WHERE k.id = s.customer GROUP BY k.id
    """,
    "num": "SELECT sum({num@i}) FROM sales i WHERE {tie} ; SELECT max(i.price) FROM sales i WHERE {bool@i}",
    "text": """
        SELECT {text@i} FROM sales i WHERE {tie} ORDER BY i.id {direction} LIMIT 1 ; SELECT DISTINCT k.name FROM customers k WHERE k.id = s.customer
        SELECT string_agg(e, '+' ORDER BY e) FROM unnest({texts}) e
    """,
    "bool": """
        {not} EXISTS (SELECT 1 FROM sales i WHERE {tie}) ; {not} EXISTS (SELECT 1 FROM sales i WHERE {bool@i})
        {not} EXISTS (SELECT 1 FROM customers k WHERE k.id = s.customer AND {not} EXISTS (SELECT 1 FROM sales i WHERE i.qty = k.id AND {tie}))
        EXISTS (SELECT count(*) FROM sales i WHERE {tie} HAVING count(*) {cmp} 1) ; EXISTS (SELECT 1 FROM unnest({texts}) e WHERE e > s.code)
        {A} {not} IN (SELECT {A@i} FROM sales i WHERE {bool@i}) ; {A} {not} IN (SELECT {A@i} FROM sales i WHERE {tie})
        {int} {not} IN (SELECT id FROM customers WHERE segment = 'shop') ; {num} > (SELECT avg(price) FROM sales)
        {A} {cmp} {all} (SELECT {A@i} FROM sales i WHERE {bool@i}) ; {int} {cmp} {all} (SELECT i.qty FROM sales i WHERE {tie})
        ({int}, {text}) {not} IN (SELECT {int@i}, {text@i} FROM sales i WHERE {bool@i})
    """,
    "ints": "ARRAY(SELECT i.qty FROM sales i WHERE {tie} ORDER BY i.id LIMIT 3)",
    "object": "SELECT to_jsonb(t) FROM (SELECT i.qty AS n, i.item, i.sold FROM sales i WHERE i.id = s.customer) t",
}

WORDS = {
    "cmp": "= ; = ; <> ; < ; <= ; > ; >=",
    "not": "NOT ; {nothing}",
    "and": "AND ; OR",
    "all": "ANY ; ALL",
    "truth": "TRUE ; FALSE ; UNKNOWN",
    "matches": "~ ; !~ ; ~*",
    "small": "-1 ; 0 ; 1 ; 2 ; 3",
    "int_list": "0, 1 ; 2, 3 ; 1, 7, NULL ; 1, 2, 3, 5 ; 0, 4, 6, 7, 8 ; 0, 2, 4, 6, NULL",
    "text_list": "'CZ', 'tea' ; 'DE', 'US' ; 'CZ', NULL ; 'CZ', 'DE', 'Brno', '' ; 'JP', 'US', 'NA', '007'",
    "unit": "hour ; day ; week ; month ; quarter ; year",
    "part": "year ; quarter ; month ; week ; day ; dow ; isodow ; doy ; isoyear",
    "span_part": "year ; month ; day ; hour ; second",
    "step": "1 day ; 24 hours ; -90 minutes ; 1 month ; 30 days ; 2 weeks ; 1 year 3 hours ; 0",
    "zone": "UTC ; Europe/Prague ; America/Los_Angeles ; Asia/Kolkata",
    "like": r"%ea% ; C_ ; % ; green% ; %\%% ; tea ; %\\% ; __ ; C%",
    "regexp": r"http|https ; (t|te|tea)(a?) ; e.*?a ; (.+?)(e+) ; ([0-9])([0-9]+)? ; ^(CZ|DE)$ ; e* ; .* ; \s+ ; ^$ ; (a|e)+? ; [0-9]{1,2} ; e.b",
    "time_format": "YYYY-MM-DD HH24 ; Mon FMDD ; IYYY-IW ID ; Day HH12:MI:SS.MS AM ; Q DDD WW ; HH24 TZ OF",
    "span_format": "HH24:MI:SS ; DD HH24 ; YYYY-MM",
    "number_format": "FM$9,999.00 ; 990.0% ; S999.9 ; 999S ; 999.99MI ; 9999PR ; FM999.99 ; 0000 ; 9G999D99 ; FM990.0PR ; MI99",
    "encoding": "hex ; base64 ; escape",
    "field": "n ; items ; in ; city ; gift",
    "path": "ARRAY['n'] ; ARRAY['in', 'ok'] ; ARRAY['items', '0', 'sku'] ; ARRAY['list', '-1'] ; ARRAY['no', 'such']",
    "is_number": "(s.code ~ '^-?[0-9]{1,4}$') ; (s.code IN ('17', '250', '0'))",
    "any": "{A}",
    # The text of a numeric is a documented difference.
    "printed": "{int} ; {text} ; {bool} ; {time} ; {date} ; {span} ; {json} ; {texts} ; s.price ; s.weight",
    # What ties the row `i` of a subquery to the outer row.
    "tie": """
        i.customer = s.customer ; i.customer = s.customer AND {bool@i} ; i.id = s.qty ; i.item = s.item AND i.id < s.id
        i.qty IS NOT DISTINCT FROM s.qty ; i.qty > s.customer ; (i.id = s.qty OR i.id = s.customer) ; {A@i} = {A} ; i.country = s.country AND {bool}
    """,
}
