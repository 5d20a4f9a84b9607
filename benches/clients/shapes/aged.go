package main

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// The shapes in this file keep s.current valid, so they can run repeatedly and in any order.

// draw returns count distinct live keys. Each call returns others.
func (s *store) draw(count int) []*entry {
	s.draws++
	drawn := make([]*entry, count)
	for n, at := range scattered(len(s.current.entries), 100+s.draws)[:count] {
		drawn[n] = &s.current.entries[at]
	}
	return drawn
}

// overwrite updates a fifth of the keys and returns the last revision.
func (s *store) overwrite(ctx context.Context) (int64, error) {
	drawn := s.draw(*keys / 5)
	for _, e := range drawn {
		*e = e.updated()
	}
	return s.write(ctx, drawn)
}

// compact waits until the server has deleted the rows.
func (s *store) compact(ctx context.Context, revision int64) error {
	_, err := s.client.Compact(ctx, revision, clientv3.WithCompactPhysical())
	return err
}

// age leaves the live rows scattered among free space, as on a member that has run for a long time.
func (s *store) age() shape {
	return shape{
		name: "age", title: fmt.Sprintf("%d overwrites of random keys, with 10 compactions", 2**keys), writes: true, unlimited: true,
		run: func(ctx context.Context, _ int) error {
			for range 10 {
				revision, err := s.overwrite(ctx)
				if err != nil {
					return err
				}
				if err := s.compact(ctx, revision); err != nil {
					return err
				}
			}
			return nil
		},
	}
}

func (s *store) gets() shape {
	count := min(*keys/2, 50_000)
	var drawn []*entry
	return shape{
		name: "get", title: fmt.Sprintf("%d linearizable gets of random keys", count), requests: count,
		prepare: func(context.Context) error {
			drawn = s.draw(count)
			return nil
		},
		run: func(ctx context.Context, _ int) error {
			return parallel(ctx, callers, count, func(ctx context.Context, n int) error {
				response, err := s.client.Get(ctx, drawn[n].key())
				if err != nil {
					return err
				}
				if err := expect("the number of keys", len(response.Kvs), 1); err != nil {
					return err
				}
				return drawn[n].check(response.Kvs[0])
			})
		},
	}
}

// guarded updates keys as Kubernetes does, while three API servers watch them. One update in 64 follows a get, because
// readers make a server publish its index.
func (s *store) guarded(name, subject string, callers, count int) shape {
	const watchers = 3
	var drawn []*entry
	var byKey map[string]*entry
	var revisions []int64
	var watches []clientv3.WatchChan
	var first int64
	update := func(ctx context.Context, n int) error {
		e := drawn[n]
		if n%64 == 63 {
			if _, err := s.client.Get(ctx, e.key()); err != nil {
				return err
			}
		}
		unchanged := clientv3.Compare(clientv3.ModRevision(e.key()), "=", e.mod)
		response, err := s.client.Txn(ctx).If(unchanged).Then(e.updated().put()).Else(clientv3.OpGet(e.key())).Commit()
		if err != nil {
			return err
		}
		revisions[n] = response.Header.Revision
		return expect("the comparison", response.Succeeded, true)
	}
	check := func(n int, event *clientv3.Event) error {
		before := byKey[string(event.Kv.Key)]
		if before == nil {
			return fmt.Errorf("unexpected key %q", event.Kv.Key)
		}
		after := before.updated()
		after.mod = first + int64(n)
		return errors.Join(before.check(event.PrevKv), after.check(event.Kv))
	}
	return shape{
		name: name, title: fmt.Sprintf("%d guarded updates by %s, with readers and three `prev_kv` watchers", count, subject),
		writes: true, requests: count,
		prepare: func(ctx context.Context) error {
			drawn, byKey, revisions, watches = s.draw(count), map[string]*entry{}, make([]int64, count), nil
			for _, e := range drawn {
				byKey[e.key()] = e
			}
			if err := s.connectWatchers(watchers)(ctx); err != nil {
				return err
			}
			for _, client := range s.watchers {
				watch := client.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithCreatedNotify())
				first, watches = (<-watch).Header.Revision+1, append(watches, watch)
			}
			return nil
		},
		run: func(ctx context.Context, _ int) error {
			return parallel(ctx, watchers+1, watchers+1, func(ctx context.Context, n int) error {
				if n < watchers {
					return receive(ctx, watches[n], count, check)
				}
				return parallel(ctx, callers, count, update)
			})
		},
		verify: func(context.Context) error {
			for n, e := range drawn {
				*e = e.updated()
				e.mod = revisions[n]
			}
			return nil
		},
	}
}

// compactUpdates ends with the response. Waiting for idle members would count the probe, which keeps three etcd members busy.
func (s *store) compactUpdates() shape {
	var revision int64
	return shape{
		name: "compact-updates", title: fmt.Sprintf("Compacting after %d overwrites", *keys/5), probe: true,
		prepare: func(ctx context.Context) (err error) {
			revision, err = s.overwrite(ctx)
			return err
		},
		run:    func(ctx context.Context, _ int) error { return s.compact(ctx, revision) },
		verify: func(ctx context.Context) error { return s.expectCompacted(ctx, revision) },
	}
}

func (s *store) expectCompacted(ctx context.Context, revision int64) error {
	if _, err := s.client.Get(ctx, prefix, clientv3.WithRev(revision-1)); !errors.Is(err, rpctypes.ErrCompacted) {
		return fmt.Errorf("a get of a compacted revision returned the error %v", err)
	}
	return nil
}

func (s *store) aged() []shape {
	count := min(*keys/2, 50_000)
	return []shape{
		s.age(),
		s.gets(),
		s.guarded("guarded", fmt.Sprint(callers, " callers"), callers, count),
		s.guarded("guarded-1", "one caller", 1, count/20),
		s.compactUpdates(),
	}
}
