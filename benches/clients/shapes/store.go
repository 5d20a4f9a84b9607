package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	// batch is the number of operations per transaction.
	batch = 100
	// callers is the number of concurrent requests in the shapes that send many small writes.
	callers = 64
)

// store is the server under test and a model of its keys.
type store struct {
	client *clientv3.Client
	// other is the connection of the client whose puts are timed.
	other    *clientv3.Client
	watchers []*clientv3.Client
	// loaded holds the keys after the initial load, and current the keys after the changes that follow it.
	loaded, current snapshot
	// quietRevisions are the revisions at which the quiet keys were written.
	quietRevisions []int64
	// draws counts the random samples of keys, and seeds the next.
	draws uint64
	// extra holds further results of the running shape.
	extra report
}

func connect() (*clientv3.Client, error) {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{*endpoint}, Logger: zap.NewNop()})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if _, err := client.Get(ctx, "/none"); err != nil {
		return nil, fmt.Errorf("failed to connect to %q: %w", *endpoint, err)
	}
	return client, nil
}

// connectWatchers returns a step that opens connections, which stay open until the shape ends.
func (s *store) connectWatchers(count int) step {
	return func(context.Context) error {
		for range count {
			client, err := connect()
			if err != nil {
				return err
			}
			s.watchers = append(s.watchers, client)
		}
		return nil
	}
}

func (s *store) closeWatchers() {
	for _, client := range s.watchers {
		client.Close()
	}
	s.watchers = nil
}

func isTimeout(err error) bool {
	return errors.Is(err, rpctypes.ErrTimeout) || errors.Is(err, context.DeadlineExceeded)
}

// retryTimeouts repeats an idempotent request while the server reports a timeout.
func retryTimeouts(ctx context.Context, request func() error) error {
	for {
		if err := request(); !isTimeout(err) || ctx.Err() != nil {
			return err
		}
	}
}

// parallel calls work for 0 to count-1 on several goroutines and returns the first error.
func parallel(ctx context.Context, goroutines, count int, work func(ctx context.Context, n int) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next atomic.Int64
	var group sync.WaitGroup
	for range goroutines {
		group.Go(func() {
			for n := int(next.Add(1)) - 1; n < count && ctx.Err() == nil; n = int(next.Add(1)) - 1 {
				if err := work(ctx, n); err != nil {
					cancel(err)
				}
			}
		})
	}
	group.Wait()
	return context.Cause(ctx)
}

// commit sends count operations as one transaction and returns its revision.
func (s *store) commit(ctx context.Context, count int, operation func(n int) clientv3.Op) (int64, error) {
	operations := make([]clientv3.Op, count)
	for n := range operations {
		operations[n] = operation(n)
	}
	response, err := s.client.Txn(ctx).Then(operations...).Commit()
	if err != nil {
		return 0, err
	}
	return response.Header.Revision, nil
}

// receive passes exactly count events of a watch to check.
func receive(ctx context.Context, watch clientv3.WatchChan, count int, check func(n int, event *clientv3.Event) error) error {
	for n := 0; n < count; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case response, open := <-watch:
			if !open || response.Err() != nil {
				return errors.Join(fmt.Errorf("the watch ended after %d of %d events", n, count), response.Err())
			}
			if n+len(response.Events) > count {
				return fmt.Errorf("the watch returned more than %d events", count)
			}
			for _, event := range response.Events {
				if err := check(n, event); err != nil {
					return fmt.Errorf("event %d: %w", n, err)
				}
				n++
			}
		}
	}
	return nil
}

func expect[T comparable](what string, got, want T) error {
	if got != want {
		return fmt.Errorf("%s is %v, expected %v", what, got, want)
	}
	return nil
}

// expectCount checks the number of keys under a prefix.
func (s *store) expectCount(ctx context.Context, prefix string, want int, options ...clientv3.OpOption) error {
	response, err := s.client.Get(ctx, prefix, append(options, clientv3.WithPrefix(), clientv3.WithCountOnly())...)
	if err != nil {
		return err
	}
	return expect("the count", response.Count, int64(want))
}
