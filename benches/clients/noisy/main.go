// Writes 100,000 keys and waits for a byte on its standard input. It then keeps 500 expensive requests of one kind in
// flight until the input closes, and prints the result as JSON.
//
// Usage: noisy KIND ENDPOINT...
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"strings"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	inFlight = 500
	keys     = 100_000
	prefix   = "range/"
)

type request func(ctx context.Context, client *clientv3.Client, worker int) error

var large = strings.Repeat("v", 100_000)

var kinds = map[string]request{
	"put": func(ctx context.Context, client *clientv3.Client, worker int) error {
		_, err := client.Put(ctx, fmt.Sprint("large/", worker), large)
		return err
	},
	"compare":        guardedPut(clientv3.Compare(clientv3.ModRevision(prefix), ">", 0).WithPrefix()),
	"compare-values": guardedPut(clientv3.Compare(clientv3.Value(prefix), "!=", "").WithPrefix()),
	"list": func(ctx context.Context, client *clientv3.Client, _ int) error {
		_, err := client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithLimit(5_000))
		return err
	},
	"sort": func(ctx context.Context, client *clientv3.Client, _ int) error {
		order := clientv3.WithSort(clientv3.SortByValue, clientv3.SortDescend)
		_, err := client.Get(ctx, prefix, clientv3.WithPrefix(), order, clientv3.WithLimit(1))
		return err
	},
	"batch": func(ctx context.Context, client *clientv3.Client, worker int) error {
		return putMany(ctx, client, "batch/", worker*100)
	},
	"watch": func(ctx context.Context, client *clientv3.Client, _ int) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		last := fmt.Sprintf("%s%06d", prefix, keys-1)
		response, open := <-client.Watch(ctx, last, clientv3.WithRev(1))
		if !open {
			return ctx.Err()
		}
		return response.Err()
	},
}

func guardedPut(guard clientv3.Cmp) request {
	return func(ctx context.Context, client *clientv3.Client, _ int) error {
		_, err := client.Txn(ctx).If(guard).Then(clientv3.OpPut("compared", "")).Commit()
		return err
	}
}

func putMany(ctx context.Context, client *clientv3.Client, prefix string, first int) error {
	var puts []clientv3.Op
	for n := range 100 {
		puts = append(puts, clientv3.OpPut(fmt.Sprintf("%s%06d", prefix, first+n), large[:100]))
	}
	_, err := client.Txn(ctx).Then(puts...).Commit()
	return err
}

func main() {
	send, known := kinds[os.Args[1]]
	if !known {
		log.Fatalf("unknown kind %q", os.Args[1])
	}
	client, err := clientv3.New(clientv3.Config{Endpoints: os.Args[2:], Logger: zap.NewNop()})
	if err != nil {
		log.Fatal(err)
	}
	background := context.Background()
	for first := 0; first < keys; first += 100 {
		if err := putMany(background, client, prefix, first); err != nil {
			log.Fatal(err)
		}
	}
	if err := send(background, client, 0); err != nil {
		log.Fatal(err)
	}

	fmt.Println("ready")
	if _, err := os.Stdin.Read(make([]byte, 1)); err != nil {
		log.Fatal(err)
	}

	var done atomic.Int64
	start := time.Now()
	for worker := range inFlight {
		go func() {
			for {
				ctx, cancel := context.WithTimeout(background, 5*time.Second)
				if send(ctx, client, worker) == nil {
					done.Add(1)
				}
				cancel()
			}
		}()
	}
	if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
		log.Fatal(err)
	}
	result := map[string]any{"per_second": float64(done.Load()) / time.Since(start).Seconds()}
	if err := json.NewEncoder(os.Stdout).Encode(result); err != nil {
		log.Fatal(err)
	}
}
