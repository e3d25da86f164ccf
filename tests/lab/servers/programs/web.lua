-- A request with the query string `grow` allocates 60 MiB/s.
function handle(request)
  local held, block = {}, string.rep("x", 6 * 1024 * 1024)
  for step = 1, request.args == "grow" and 170 or 0 do
    held[step] = block .. step
    request.usleep(100000)
  end
  request:puts("ok")
  return apache2.OK
end
