package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const pageSize = 500

// checkPage checks a response that was limited to one page of the matching entries.
func checkPage(response *clientv3.GetResponse, matching []entry, count int) error {
	err := errors.Join(
		expect("the number of keys", len(response.Kvs), min(len(matching), pageSize)),
		expect("the count", response.Count, int64(count)),
		expect("more", response.More, len(matching) > pageSize),
	)
	for n := 0; err == nil && n < len(response.Kvs); n++ {
		err = matching[n].check(response.Kvs[n])
	}
	return err
}

// page reads and checks one page of a list, as Kubernetes requests it. Revision 0 is the latest.
func (s *store) page(ctx context.Context, at snapshot, number int) error {
	first, from := number*pageSize, prefix
	if first > 0 {
		from = at.entries[first-1].key() + "\x00"
	}
	end := clientv3.WithRange(clientv3.GetPrefixRangeEnd(prefix))
	response, err := s.client.Get(ctx, from, end, clientv3.WithLimit(pageSize), clientv3.WithRev(at.revision))
	if err != nil {
		return err
	}
	return checkPage(response, at.entries[first:], len(at.entries)-first)
}

func (s *store) paginated(name, revision string, at *snapshot) shape {
	repeats := min(*pages, *keys/pageSize)
	return shape{
		name: name, title: fmt.Sprintf("%d pages of %d keys at %s", repeats, pageSize, revision), repeats: repeats,
		// Reads the same rows first, so that neither list pays for mapping the database into memory.
		prepare: func(ctx context.Context) error {
			_, err := s.client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithLimit(int64(repeats*pageSize)))
			return err
		},
		run: func(ctx context.Context, number int) error { return s.page(ctx, *at, number) },
	}
}

// counted counts the keys at the revision at which the given percentage was loaded.
func (s *store) counted(name, revision string, percent int) shape {
	return shape{
		name: name, title: "20 times `count_only` at " + revision, repeats: 20,
		run: func(ctx context.Context, _ int) error {
			missing := *keys / batch * (100 - percent) / 100
			return s.expectCount(ctx, prefix, *keys-missing*batch, clientv3.WithRev(s.loaded.revision-int64(missing)))
		},
	}
}

// sorted reads the first page in descending order of a field. Keys with equal fields may come in any order.
func (s *store) sorted(name, title string, target clientv3.SortTarget, field func(entry) int64) shape {
	var top []entry
	return shape{
		name: name, title: "5 pages in descending order of " + title, repeats: 5,
		prepare: func(context.Context) error {
			all := slices.Clone(s.current.entries)
			slices.SortFunc(all, func(a, b entry) int { return cmp.Compare(field(b), field(a)) })
			top = slices.Clone(all[:pageSize+1])
			return nil
		},
		run: func(ctx context.Context, _ int) error {
			order := clientv3.WithSort(target, clientv3.SortDescend)
			response, err := s.client.Get(ctx, prefix, clientv3.WithPrefix(), order, clientv3.WithLimit(pageSize))
			if err != nil {
				return err
			}
			seen := map[int]bool{}
			for n, kv := range response.Kvs[:min(len(response.Kvs), pageSize)] {
				e, err := s.current.find(kv.Key)
				if err != nil {
					return err
				}
				if seen[e.id] || field(e) != field(top[n]) {
					return fmt.Errorf("key %s is duplicated or out of order at position %d", kv.Key, n)
				}
				seen[e.id], top[n] = true, e
			}
			return checkPage(response, top, len(s.current.entries))
		},
	}
}

func (s *store) filtered() shape {
	var matching []entry
	return shape{
		name: "min-mod", title: "5 pages with a `min_mod_revision` that 1% of the keys match", repeats: 5,
		prepare: func(context.Context) error {
			matching = slices.DeleteFunc(slices.Clone(s.current.entries), func(e entry) bool { return e.mod <= s.loaded.revision })
			return nil
		},
		run: func(ctx context.Context, _ int) error {
			filter := clientv3.WithMinModRev(s.loaded.revision + 1)
			response, err := s.client.Get(ctx, prefix, clientv3.WithPrefix(), filter, clientv3.WithLimit(pageSize))
			if err != nil {
				return err
			}
			return checkPage(response, matching, len(s.current.entries))
		},
	}
}

func (s *store) keysOnly() shape {
	var response *clientv3.GetResponse
	return shape{
		name: "keys-only", title: "All keys, `keys_only`",
		run: func(ctx context.Context, _ int) (err error) {
			response, err = s.client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
			return err
		},
		verify: func(context.Context) error {
			kvs := response.Kvs
			response = nil
			err := expect("the number of keys", len(kvs), len(s.current.entries))
			for n := 0; err == nil && n < len(kvs); n++ {
				err = errors.Join(s.current.entries[n].checkMetadata(kvs[n]), expect("the value size", len(kvs[n].Value), 0))
			}
			return err
		},
	}
}

func (s *store) ranges() []shape {
	return []shape{
		s.paginated("pages-old", "an older revision", &s.loaded),
		s.paginated("pages-latest", "the latest revision", &s.current),
		s.counted("count-old", "an older revision", 100),
		s.counted("count-half", "a revision halfway through the load", 50),
		s.keysOnly(),
		s.sorted("sort-key", "key", clientv3.SortByKey, func(e entry) int64 { return int64(e.id) }),
		s.sorted("sort-mod", "mod revision", clientv3.SortByModRevision, func(e entry) int64 { return e.mod }),
		s.sorted("sort-create", "create revision", clientv3.SortByCreateRevision, func(e entry) int64 { return e.create }),
		s.sorted("sort-version", "version", clientv3.SortByVersion, func(e entry) int64 { return e.version }),
		s.filtered(),
	}
}
