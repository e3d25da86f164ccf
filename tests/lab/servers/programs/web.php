<?php
// A request with the query string `grow` allocates 60 MiB/s.
for ($held = []; $_SERVER['QUERY_STRING'] === 'grow' && count($held) < 170; usleep(100000)) {
    $held[] = str_repeat('x', 6 << 20);
}
echo 'ok';
