#!/usr/bin/env python3
import os
import sys

os.execl(f"{sys.path[0]}/run", "run", "gateway", *map("--{}={}".format, ["varve", "etcd"], sys.argv[1:]), *sys.argv[3:])
