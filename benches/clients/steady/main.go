// Sends puts and linearizable reads at a fixed rate to the given endpoints, and prints each outcome as JSON.
// It also keeps a lease alive.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
)

const (
	timeout      = 5 * time.Second
	leaseSeconds = 3
)

type outcome struct {
	// Each put has a new key, and that key padded to 256 bytes as its value.
	Put    string  `json:"put,omitempty"`
	Millis float64 `json:"ms"`
	Failed bool    `json:"failed"`
	Member string  `json:"member"`
}

type peerKey struct{}

// recordPeer stores the address that a request was last sent to in its context.
func recordPeer(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	if target, ok := ctx.Value(peerKey{}).(*peer.Peer); ok {
		options = append(options, grpc.Peer(target))
	}
	return invoke(ctx, method, request, reply, conn, options...)
}

func main() {
	rate := flag.Int("rate", 100, "requests per second")
	seconds := flag.Int("seconds", 10, "duration")
	flag.Parse()
	client, err := clientv3.New(clientv3.Config{
		Endpoints:   flag.Args(),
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

	var all sync.WaitGroup
	requests, start := make([]outcome, (*rate)*(*seconds)), time.Now()
	for n := range requests {
		due := start.Add(time.Duration(n) * time.Second / time.Duration(*rate))
		time.Sleep(time.Until(due))
		all.Go(func() {
			var target peer.Peer
			ctx, cancel := context.WithTimeout(context.WithValue(context.Background(), peerKey{}, &target), timeout)
			defer cancel()
			var err error
			var key string
			// With strict alternation, round-robin over two endpoints would send all puts to one of them.
			if n%4 < 2 {
				key = fmt.Sprint("steady/", n)
				_, err = client.Put(ctx, key, fmt.Sprintf("%-256s", key))
			} else {
				_, err = client.Get(ctx, "steady")
			}
			requests[n] = outcome{key, time.Since(due).Seconds() * 1000, err != nil, fmt.Sprint(target.Addr)}
		})
	}
	all.Wait()
	result := map[string]any{"requests": requests, "lease_lost": false}
	select {
	case <-leaseLost:
		result["lease_lost"] = true
	default:
	}
	if err := json.NewEncoder(os.Stdout).Encode(result); err != nil {
		log.Fatal(err)
	}
}
