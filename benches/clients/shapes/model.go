package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	prefix      = "/registry/pods/"
	quietPrefix = "/registry/quiet/"
	quietKeys   = 10
	valueSize   = 500
)

// text is the random text from which values are cut.
var text = func() string {
	random, letters := rand.New(rand.NewPCG(1, 1)), make([]byte, 1<<22)
	for n := range letters {
		letters[n] = 'a' + byte(random.IntN(26))
	}
	return string(letters)
}()

// entry is the expected state of a key. Keys sort by their IDs. The initial load uses the even IDs.
type entry struct {
	id                   int
	create, mod, version int64
}

// snapshot holds the live keys at a revision, in key order.
type snapshot struct {
	revision int64
	entries  []entry
}

func (e entry) key() string {
	return fmt.Sprintf("%sns-%05d/pod-%08d", prefix, e.id/1000, e.id)
}

func (e entry) value() string {
	return text[(e.id*7919+int(e.version)*104729)%(len(text)-valueSize):][:valueSize]
}

func (e entry) put() clientv3.Op {
	return clientv3.OpPut(e.key(), e.value())
}

// updated returns the next version of the key, without its revision.
func (e entry) updated() entry {
	return entry{id: e.id, create: e.create, version: e.version + 1}
}

func (e entry) checkMetadata(kv *mvccpb.KeyValue) error {
	if kv == nil || string(kv.Key) != e.key() || e != (entry{e.id, kv.CreateRevision, kv.ModRevision, kv.Version}) {
		return fmt.Errorf("got %v, expected %s with %+v", kv, e.key(), e)
	}
	return nil
}

func (e entry) check(kv *mvccpb.KeyValue) error {
	if err := e.checkMetadata(kv); err != nil {
		return err
	}
	return expect("the value", string(kv.Value), e.value())
}

// find returns the entry of a key.
func (s snapshot) find(key []byte) (entry, error) {
	var namespace, id int
	if _, err := fmt.Sscanf(string(key), prefix+"ns-%d/pod-%d", &namespace, &id); err == nil {
		if n, found := slices.BinarySearchFunc(s.entries, id, func(e entry, id int) int { return e.id - id }); found {
			return s.entries[n], nil
		}
	}
	return entry{}, fmt.Errorf("unexpected key %q", key)
}

// scattered returns 0 to count-1 in a fixed pseudorandom order.
func scattered(count int, seed uint64) []int {
	return rand.New(rand.NewPCG(seed, seed)).Perm(count)
}

// write puts the entries in transactions, one at a time, and records their revisions.
func (s *store) write(ctx context.Context, entries []*entry) (revision int64, err error) {
	for chunk := range slices.Chunk(entries, batch) {
		if revision, err = s.commit(ctx, len(chunk), func(n int) clientv3.Op { return chunk[n].put() }); err != nil {
			return 0, err
		}
		for _, e := range chunk {
			e.mod = revision
			if e.version == 1 {
				e.create = revision
			}
		}
	}
	return revision, nil
}

func quietKey(n int) string {
	return fmt.Sprint(quietPrefix, n)
}

func (s *store) writeQuietKeys(ctx context.Context) error {
	revision, err := s.commit(ctx, quietKeys, func(n int) clientv3.Op { return clientv3.OpPut(quietKey(n), "quiet") })
	s.quietRevisions = append(s.quietRevisions, revision)
	return err
}

// change updates 1% of the keys, creates 0.2% and deletes 0.1%, so that old revisions differ from the latest.
func (s *store) change(ctx context.Context) error {
	updates, creates, deletes := *keys/100, *keys/500, *keys/1000
	order := scattered(*keys, 2)
	entries := append(make([]entry, 0, *keys+creates), s.loaded.entries...)
	var written []*entry
	for _, n := range order[:updates] {
		entries[n] = entries[n].updated()
		written = append(written, &entries[n])
	}
	for _, n := range order[updates:][:creates] {
		entries = append(entries, entry{id: entries[n].id + 1, version: 1})
		written = append(written, &entries[len(entries)-1])
	}
	if _, err := s.write(ctx, written); err != nil {
		return err
	}
	for chunk := range slices.Chunk(order[updates+creates:][:deletes], batch) {
		_, err := s.commit(ctx, len(chunk), func(n int) clientv3.Op {
			entries[chunk[n]].version = 0
			return clientv3.OpDelete(entries[chunk[n]].key())
		})
		if err != nil {
			return err
		}
	}
	s.current.entries = slices.DeleteFunc(entries, func(e entry) bool { return e.version == 0 })
	slices.SortFunc(s.current.entries, func(a, b entry) int { return a.id - b.id })
	return s.writeQuietKeys(ctx)
}

func (s *store) load() shape {
	var order []*entry
	return shape{
		name: "load", title: "Loading in transactions of 100 puts", writes: true, unlimited: true, probe: *probeLoad, requests: *keys,
		prepare: func(ctx context.Context) error {
			s.loaded.entries = make([]entry, *keys)
			for _, n := range scattered(*keys, 1) {
				s.loaded.entries[n] = entry{id: 2 * n, version: 1}
				order = append(order, &s.loaded.entries[n])
			}
			if err := s.writeQuietKeys(ctx); err != nil {
				return err
			}
			return expect("the first revision of the empty store", s.quietRevisions[0], 2)
		},
		run: func(ctx context.Context, _ int) (err error) {
			s.loaded.revision, err = s.write(ctx, order)
			return err
		},
		verify: func(ctx context.Context) error {
			var revision error
			if !*probeLoad {
				revision = expect("the revision", s.loaded.revision, int64(2+*keys/batch))
			}
			return errors.Join(revision, s.expectCount(ctx, prefix, *keys), s.change(ctx))
		},
	}
}

func (s *store) hash() shape {
	return shape{
		name: "hash", title: "`HashKV`",
		run: func(ctx context.Context, _ int) error {
			response, err := s.client.HashKV(ctx, *endpoint, 0)
			if err == nil {
				s.extra["hash"], s.extra["revision"] = response.Hash, response.Header.Revision
			}
			return err
		},
	}
}
