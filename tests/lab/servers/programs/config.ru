# A request for /grow allocates 60 MiB/s. With JOB_WORKER, the master also forks an idle job worker.
if ENV["JOB_WORKER"]
  fork do
    Process.setproctitle("job worker")
    sleep
  end
end

run(lambda do |request|
  held = []
  170.times { held << "x" * (6 << 20); sleep 0.1 } if request["PATH_INFO"] == "/grow"
  [200, {}, ["ok"]]
end)
