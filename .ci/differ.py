#!/usr/bin/env python3
"""Runs the differential test with fixed ports: differ.py SCRIPT FIRST_PORT ARGUMENT...

Member and lease IDs derive from the peer port. The script masks them only if they are long enough, so random ports
occasionally cause a false difference.
"""

import itertools
import runpy
import sys

script, first_port = sys.argv.pop(1), int(sys.argv.pop(1))
ports = itertools.cycle([first_port, first_port + 1])
main = runpy.run_path(script)["main"]
main.__globals__["free_port"] = lambda: next(ports)
sys.exit(main())
