package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const leaseSeconds = 3600

// compare sends a write transaction, so that the comparison runs while the entry is applied.
func (s *store) compare() shape {
	return shape{
		name: "compare", title: "3 transactions that compare all keys", repeats: 3, writes: true, probe: true,
		run: func(ctx context.Context, _ int) error {
			all := clientv3.Compare(clientv3.ModRevision(prefix), "<", math.MaxInt32).WithPrefix()
			response, err := s.client.Txn(ctx).If(all).Then(clientv3.OpPut("/compared", "")).Commit()
			if err != nil {
				return err
			}
			return expect("the comparison", response.Succeeded, true)
		},
	}
}

// manyWatchers includes the creation of the watchers. Each put matches one of them.
func (s *store) manyWatchers() shape {
	const connections, watchersPerPut = 16, 20
	count := min(*keys, 100_000)
	puts := count / watchersPerPut
	watched := func(n int) string { return fmt.Sprintf("/watched/%06d/", n) }
	var watches []clientv3.WatchChan
	return shape{
		name: "watchers", title: fmt.Sprintf("%d prefix watchers and %d puts", count, puts), writes: true,
		prepare: s.connectWatchers(connections),
		run: func(ctx context.Context, _ int) error {
			watches = make([]clientv3.WatchChan, count)
			err := parallel(ctx, callers, count, func(_ context.Context, n int) error {
				// The watches end with their connections, after the measurement.
				client := s.watchers[n%connections]
				watches[n] = client.Watch(client.Ctx(), watched(n), clientv3.WithPrefix())
				return nil
			})
			if err != nil {
				return err
			}
			return parallel(ctx, callers, puts, func(ctx context.Context, n int) error {
				key := watched(n*watchersPerPut) + "key"
				if _, err := s.client.Put(ctx, key, text[:valueSize]); err != nil {
					return err
				}
				return receive(ctx, watches[n*watchersPerPut], 1, func(_ int, event *clientv3.Event) error {
					return expect("the key", string(event.Kv.Key), key)
				})
			})
		},
		verify: func(context.Context) error {
			defer clear(watches)
			for n, watch := range watches {
				select {
				case response := <-watch:
					return fmt.Errorf("watcher %d received an unexpected response: %+v", n, response)
				default:
				}
			}
			return nil
		},
	}
}

// deletions returns the shapes that delete the prefix and then work on its tombstones.
func (s *store) deletions() []shape {
	var survivors snapshot
	var revision int64
	// deleteMost leaves one page of live keys, spread among the tombstones.
	deleteMost := func(ctx context.Context) error {
		if survivors.entries != nil {
			return nil
		}
		err := retryTimeouts(ctx, func() error {
			_, err := s.client.Delete(ctx, prefix, clientv3.WithPrefix())
			return err
		})
		if err != nil {
			return err
		}
		survivors.entries = make([]entry, pageSize)
		var written []*entry
		for n := range survivors.entries {
			survivors.entries[n] = entry{id: 2 * n * (*keys / pageSize), version: 1}
			written = append(written, &survivors.entries[n])
		}
		revision, err = s.write(ctx, written)
		return err
	}
	return []shape{
		{
			name: "delete", title: "Deleting the prefix", writes: true, probe: true,
			run: func(ctx context.Context, _ int) error {
				response, err := s.client.Delete(ctx, prefix, clientv3.WithPrefix())
				if err != nil {
					return err
				}
				return expect("the number of deleted keys", response.Deleted, int64(len(s.current.entries)))
			},
			verify: func(ctx context.Context) error { return s.expectCount(ctx, prefix, 0) },
		},
		{
			name: "list-deleted", title: fmt.Sprintf("20 lists of %d keys among the deleted ones", pageSize), repeats: 20,
			prepare: deleteMost,
			run:     func(ctx context.Context, _ int) error { return s.page(ctx, survivors, 0) },
		},
		{
			name: "compact", title: "Compacting those deletions", writes: true, probe: true, prepare: deleteMost,
			run: func(ctx context.Context, _ int) error { return s.compact(ctx, revision) },
			verify: func(ctx context.Context) error {
				return errors.Join(s.expectCompacted(ctx, revision), s.page(ctx, survivors, 0))
			},
		},
	}
}

func (s *store) grants() shape {
	granted := make([]clientv3.LeaseID, min(*keys, 100_000))
	return shape{
		name: "lease-grant", title: fmt.Sprintf("Granting %d leases", len(granted)), writes: true, probe: true,
		run: func(ctx context.Context, _ int) error {
			return parallel(ctx, callers, len(granted), func(ctx context.Context, n int) error {
				response, err := s.client.Grant(ctx, leaseSeconds)
				if err != nil {
					return err
				}
				granted[n] = response.ID
				return expect("the TTL", response.TTL, leaseSeconds)
			})
		},
		verify: func(ctx context.Context) error {
			response, err := s.client.Leases(ctx)
			if err != nil {
				return err
			}
			var listed []clientv3.LeaseID
			for _, lease := range response.Leases {
				listed = append(listed, lease.ID)
			}
			slices.Sort(listed)
			slices.Sort(granted)
			return expect("whether exactly the granted leases are listed", slices.Equal(listed, granted), true)
		},
	}
}

func (s *store) revoke() shape {
	const leased = "/registry/events/"
	count := min(*keys, 100_000)
	var lease clientv3.LeaseID
	return shape{
		name: "lease-revoke", title: fmt.Sprintf("Revoking a lease with %d keys", count), writes: true, probe: true,
		prepare: func(ctx context.Context) error {
			response, err := s.client.Grant(ctx, leaseSeconds)
			if err != nil {
				return err
			}
			lease = response.ID
			for chunk := range slices.Chunk(scattered(count, 4), batch) {
				_, err := s.commit(ctx, len(chunk), func(n int) clientv3.Op {
					return clientv3.OpPut(fmt.Sprintf("%s%08d", leased, chunk[n]), text[:valueSize], clientv3.WithLease(lease))
				})
				if err != nil {
					return err
				}
			}
			return s.expectCount(ctx, leased, count)
		},
		run: func(ctx context.Context, _ int) error {
			_, err := s.client.Revoke(ctx, lease)
			return err
		},
		verify: func(ctx context.Context) error { return s.expectCount(ctx, leased, 0) },
	}
}

func (s *store) writes() []shape {
	return slices.Concat([]shape{s.compare(), s.manyWatchers()}, s.deletions(), []shape{s.grants(), s.revoke()})
}
