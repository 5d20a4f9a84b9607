// Sends 1,000 puts and linearizable reads over 10 s to the given endpoints, and prints the result as JSON.
// It also keeps a lease alive.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"slices"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
)

const (
	requests = 1000
	interval = 10 * time.Millisecond
	timeout  = 5 * time.Second
	slow     = 100 * time.Millisecond

	leaseSeconds = 3
)

type peerKey struct{}

// recordPeer stores the address that a request was last sent to in its context.
func recordPeer(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	if target, ok := ctx.Value(peerKey{}).(*peer.Peer); ok {
		options = append(options, grpc.Peer(target))
	}
	return invoke(ctx, method, request, reply, conn, options...)
}

func main() {
	client, err := clientv3.New(clientv3.Config{
		Endpoints:   os.Args[1:],
		Logger:      zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(recordPeer)},
	})
	if err != nil {
		log.Fatal(err)
	}
	for range 30 {
		if _, err := client.Put(context.Background(), "steady", "warm"); err != nil {
			log.Fatal(err)
		}
	}
	lease, err := client.Grant(context.Background(), leaseSeconds)
	if err != nil {
		log.Fatal(err)
	}
	renewals, err := client.KeepAlive(context.Background(), lease.ID)
	if err != nil {
		log.Fatal(err)
	}
	leaseLost := make(chan struct{})
	go func() {
		for range renewals {
		}
		close(leaseLost)
	}()
	fmt.Println("ready")

	var lock sync.Mutex
	var all sync.WaitGroup
	var latencies []time.Duration
	bad, failedAt, start := 0, []string{}, time.Now()
	for n := range requests {
		due := start.Add(time.Duration(n) * interval)
		time.Sleep(time.Until(due))
		all.Go(func() {
			var target peer.Peer
			ctx, cancel := context.WithTimeout(context.WithValue(context.Background(), peerKey{}, &target), timeout)
			defer cancel()
			var err error
			if n%2 == 0 {
				_, err = client.Put(ctx, "steady", "value")
			} else {
				_, err = client.Get(ctx, "steady")
			}
			lock.Lock()
			defer lock.Unlock()
			latencies = append(latencies, time.Since(due))
			if err != nil {
				failedAt = append(failedAt, fmt.Sprint(target.Addr))
			}
			if err != nil || time.Since(due) > slow {
				bad++
			}
		})
	}
	all.Wait()
	slices.Sort(latencies)
	result := map[string]any{
		"bad":        bad,
		"failed_at":  failedAt,
		"p50_ms":     latencies[requests/2].Seconds() * 1000,
		"p99_ms":     latencies[requests*99/100].Seconds() * 1000,
		"lease_lost": false,
	}
	select {
	case <-leaseLost:
		result["lease_lost"] = true
	default:
	}
	if err := json.NewEncoder(os.Stdout).Encode(result); err != nil {
		log.Fatal(err)
	}
}
