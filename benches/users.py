#!/usr/bin/env python3
import os
import sys

os.execl(f"{sys.path[0]}/run", "run", "users", *sys.argv[1:])
