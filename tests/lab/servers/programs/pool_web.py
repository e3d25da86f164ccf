"""A WSGI application that handles each request in a pool with the start method `forkserver`."""

import multiprocessing

from growth import run_job

pool = multiprocessing.get_context("forkserver").Pool(2)


def wsgi(request, start_response):
    pool.apply(run_job, [request["PATH_INFO"].strip("/")])
    start_response("200 OK", [])
    return [b"ok"]
