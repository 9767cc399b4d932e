SELECT md5(s), sha(s), sha1(s), sha2(s, 256), mask_full(s, '*'), mask_partial(s, 1, i, '*'), mask_none(s) FROM t
SELECT aes_decrypt(aes_encrypt(s, 'key'), 'key'), sm4_decrypt(sm4_encrypt(s, 'key', s), 'key', s) FROM t
SELECT like_in_set('0_', s, '-'), regexp_in_set('^2', s), CAST(s AS VARBINARY(2)), d & 1 FROM t
SELECT substr(CAST(s AS BLOB), i), CAST(CAST(s AS BLOB) AS NCHAR(1)) FROM t
SELECT j CONTAINS 'k', j->'k' < j->'b', to_json('{"a":1}') FROM t
SELECT st_astext(g), st_intersects(g, g), st_equals(g, g), st_touches(g, g), st_covers(g, g), st_contains(g, g), st_containsproperly(g, g) FROM (SELECT st_geomfromtext(concat('POINT(1 ', CAST(i AS VARCHAR), ')')) g FROM t)
