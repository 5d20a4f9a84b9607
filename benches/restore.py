#!/usr/bin/env python3
import os
import sys

os.execl(f"{sys.path[0]}/run", "run", "restore", *(arg.replace("--binaries", "--bin") for arg in sys.argv[1:]))
