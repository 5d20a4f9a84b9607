// Many calls of one kind with etcd's own client, as client/examples/calls.rs makes them. Prints the elapsed seconds.
package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

func main() {
	calls, _ := strconv.ParseInt(os.Args[3], 10, 64)
	callers, _ := strconv.Atoi(os.Args[4])
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{os.Args[1]}})
	if err != nil {
		panic(err)
	}
	ctx, value := context.Background(), strings.Repeat("v", 256)
	if _, err := client.Put(ctx, "bench/key/00", value); err != nil {
		panic(err)
	}
	var next atomic.Int64
	var all sync.WaitGroup
	start := time.Now()
	for range callers {
		all.Add(1)
		go func() {
			defer all.Done()
			for next.Add(1) <= calls {
				var err error
				if os.Args[2] == "put" {
					_, err = client.Put(ctx, "bench/key/00", value)
				} else {
					_, err = client.Get(ctx, "bench/key/00")
				}
				if err != nil {
					panic(err)
				}
			}
		}()
	}
	all.Wait()
	fmt.Println(time.Since(start).Seconds())
}
