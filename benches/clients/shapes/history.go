package main

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	busyPrefix = "/registry/busy/"
	busyKey    = busyPrefix + "key"
)

// quietWatch watches the first count quiet keys, which were written before and after the load.
func (s *store) quietWatch(name, title, key string, count int, options ...clientv3.OpOption) shape {
	return shape{
		name: name, title: "5 watches of " + title + " from an old revision", repeats: 5,
		run: func(ctx context.Context, _ int) error {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			watch := s.client.Watch(ctx, key, append(options, clientv3.WithRev(s.quietRevisions[0]))...)
			return receive(ctx, watch, count*len(s.quietRevisions), func(n int, event *clientv3.Event) error {
				return errors.Join(
					expect("the key", string(event.Kv.Key), quietKey(n%count)),
					expect("the revision", event.Kv.ModRevision, s.quietRevisions[n/count]),
				)
			})
		},
	}
}

func (s *store) quietWatches() []shape {
	return []shape{
		s.quietWatch("watch-quiet-key", "one quiet key", quietKey(0), 1),
		s.quietWatch("watch-quiet-prefix", "a quiet prefix", quietPrefix, quietKeys, clientv3.WithPrefix()),
	}
}

// versions returns the shapes for one key with many versions.
func (s *store) versions() []shape {
	const reads = 1000
	count, value := min(*keys, 100_000), text[:100]
	subject := fmt.Sprintf("a key with %d versions", count)
	var created int64

	// All puts are equal, so their order does not affect the history.
	put := func(ctx context.Context, count int) error {
		return parallel(ctx, callers, count, func(ctx context.Context, _ int) error {
			_, err := s.client.Put(ctx, busyKey, value)
			return err
		})
	}
	// complete writes the versions that are missing if "versions-put" was skipped or timed out.
	complete := func(ctx context.Context) error {
		for {
			response, err := s.client.Get(ctx, busyKey)
			if err != nil {
				return err
			}
			missing := count
			for _, kv := range response.Kvs {
				created, missing = kv.CreateRevision, count-int(kv.Version)
			}
			if missing <= 0 {
				return expect("the version", count-missing, count)
			}
			if err := put(ctx, missing); err != nil {
				return err
			}
		}
	}
	check := func(n int, kv *mvccpb.KeyValue) error {
		if kv.Version != int64(n+1) || kv.ModRevision != created+int64(n) || string(kv.Value) != value {
			return fmt.Errorf("got %v, expected version %d", kv, n+1)
		}
		return nil
	}
	read := func(key string, options ...clientv3.OpOption) func(context.Context, int) error {
		return func(ctx context.Context, repetition int) error {
			n := repetition * 7919 % count
			response, err := s.client.Get(ctx, key, append(options, clientv3.WithRev(created+int64(n)))...)
			if err != nil {
				return err
			}
			if err := expect("the number of keys", len(response.Kvs), 1); err != nil {
				return err
			}
			return check(n, response.Kvs[0])
		}
	}
	return []shape{
		{
			name: "versions-put", title: "Writing " + subject, writes: true,
			run: func(ctx context.Context, _ int) error { return put(ctx, count) },
			verify: func(ctx context.Context) error {
				response, err := s.client.Txn(ctx).If(clientv3.Compare(clientv3.Version(busyKey), "=", count)).Commit()
				if err != nil {
					return err
				}
				return expect("whether all versions exist", response.Succeeded, true)
			},
		},
		{
			name: "versions-get", title: fmt.Sprintf("%d gets at old revisions of %s", reads, subject), repeats: reads,
			prepare: complete, run: read(busyKey),
		},
		{
			name: "versions-list", title: fmt.Sprintf("%d lists at old revisions of %s", reads, subject), repeats: reads,
			prepare: complete, run: read(busyPrefix, clientv3.WithPrefix()),
		},
		{
			name: "versions-watch", title: "Watching the history of " + subject, prepare: complete,
			run: func(ctx context.Context, _ int) error {
				watch := s.client.Watch(ctx, busyKey, clientv3.WithRev(created))
				return receive(ctx, watch, count, func(n int, event *clientv3.Event) error { return check(n, event.Kv) })
			},
		},
	}
}
