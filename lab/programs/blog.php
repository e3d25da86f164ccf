<?php
// Uses Redis and PostgreSQL, and answers with its name. With the query string N, it first allocates
// N MiB/s.
const GROWTH_MIB_MAX = 2048;
const TICKS_PER_SECOND = 10;

$step = (int) ($_SERVER['QUERY_STRING'] ?? 0) / TICKS_PER_SECOND;
for ($memory = []; $step && count($memory) * $step < GROWTH_MIB_MAX;) {
    $due = microtime(true) + 1 / TICKS_PER_SECOND;
    $memory[] = str_repeat('x', (int) ($step * (1 << 20)));
    usleep((int) max(0, ($due - microtime(true)) * 1e6));
}
$redis = pfsockopen('redis', 6379);
if (!$redis || !fwrite($redis, "INCR requests\r\n") || !str_starts_with((string) fgets($redis), ':')) {
    throw new RuntimeException('Redis did not answer');
}
$database = pg_pconnect('host=db user=postgres');
echo pg_fetch_row(pg_query_params($database, 'SELECT $1::text', [getenv('SERVICE')]))[0];
