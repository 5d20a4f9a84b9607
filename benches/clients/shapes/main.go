// Sends one request shape after another to an empty store and checks every response. `benches/run shapes` runs this
// program and measures the server.
//
// It reads the name of a shape from its standard input, starting with "load". It then prints three lines of JSON: when the
// shape is prepared, when it has run, and when it is verified. After the first two it waits for an empty line.
//
// Usage: shapes [-list] [FLAGS]
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	minKeys       = 2_000
	probeInterval = 20 * time.Millisecond
	// setupLimit bounds the initial load and all unmeasured work.
	setupLimit = 20 * time.Minute
)

var (
	endpoint   = flag.String("endpoint", "", "the member's client address")
	keys       = flag.Int("keys", 100_000, "the number of keys to load")
	pages      = flag.Int("pages", 100, "the number of pages in a paginated list")
	timeLimit  = flag.Duration("time-limit", 2*time.Minute, "the time limit per shape")
	sampleTime = flag.Duration("sample-time", 4*time.Second, "stop repeating a request after this time")
	probeLoad  = flag.Bool("probe-load", false, "time another client's puts during the load, which makes the history vary")
	list       = flag.Bool("list", false, "print the name and title of each shape")
	input      = bufio.NewReader(os.Stdin)
)

type step func(ctx context.Context) error

type shape struct {
	name, title string
	// writes is set if the server may still have work to do after its response.
	writes bool
	// probe measures the longest wait of another client's put.
	probe bool
	// unlimited shapes are exempt from the time limit.
	unlimited bool
	// requests is the number of requests or keys by which the cost is divided, if any.
	requests int
	// repeats is the number of calls to run; 0 means one.
	repeats int
	// Only run is measured. The other steps are optional.
	prepare, verify step
	run             func(ctx context.Context, repetition int) error
}

type report map[string]any

func (r report) print() {
	if err := json.NewEncoder(os.Stdout).Encode(r); err != nil {
		log.Fatal(err)
	}
}

func (r report) printAndWait() {
	r.print()
	if _, err := input.ReadString('\n'); err != nil {
		log.Fatalf("failed to read the standard input: %v", err)
	}
}

// startProbe sends puts on a separate connection. The returned function stops it and returns the longest wait.
func (s *store) startProbe(ctx context.Context) func() (time.Duration, error) {
	stop, done := make(chan struct{}), make(chan struct{})
	var longest time.Duration
	var err error
	go func() {
		defer close(done)
		for err == nil {
			start := time.Now()
			err = retryTimeouts(ctx, func() error {
				_, err := s.other.Put(ctx, "/probe", "")
				return err
			})
			longest = max(longest, time.Since(start))
			select {
			case <-stop:
				return
			case <-time.After(probeInterval):
			}
		}
	}()
	return func() (time.Duration, error) {
		close(stop)
		<-done
		return longest, err
	}
}

// repeat runs the measured part of a shape.
func repeat(ctx context.Context, shape shape) (report, error) {
	if !shape.unlimited {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, *timeLimit)
		defer cancel()
	}
	planned, completed, start := max(shape.repeats, 1), 0, time.Now()
	var err error
	for err == nil && completed < planned && (completed == 0 || time.Since(start) < *sampleTime) {
		err = shape.run(ctx, completed)
		completed++
	}
	timedOut := err != nil && (ctx.Err() != nil || isTimeout(err))
	result := report{"wall": time.Since(start).Seconds(), "planned": planned, "completed": completed, "timed_out": timedOut}
	if timedOut && !shape.unlimited {
		err = nil
	}
	return result, err
}

func (s *store) measure(shape shape) error {
	ctx, cancel := context.WithTimeout(context.Background(), setupLimit+*timeLimit)
	defer cancel()
	defer s.closeWatchers()
	if shape.prepare != nil {
		if err := shape.prepare(ctx); err != nil {
			return fmt.Errorf("failed to prepare: %w", err)
		}
	}
	report{"name": shape.name, "title": shape.title, "writes": shape.writes, "requests": shape.requests}.printAndWait()

	s.extra = report{}
	var stopProbe func() (time.Duration, error)
	if shape.probe {
		stopProbe = s.startProbe(ctx)
	}
	result, err := repeat(ctx, shape)
	if err != nil {
		return err
	}
	result.printAndWait()

	if stopProbe != nil {
		longest, err := stopProbe()
		if err != nil {
			return fmt.Errorf("another client's put failed: %w", err)
		}
		s.extra["longest_put"] = longest.Seconds()
	}
	if shape.verify != nil && result["timed_out"] == false {
		if err := shape.verify(ctx); err != nil {
			return err
		}
	}
	s.extra.print()
	return nil
}

// shapes lists the shapes in the order in which they run. All writes up to "hash" give the same history in every run.
func (s *store) shapes() []shape {
	return slices.Concat([]shape{s.load()}, s.ranges(), s.quietWatches(), s.versions(), []shape{s.hash()}, s.aged(), s.writes())
}

func run() error {
	if *keys < minKeys || *keys%batch != 0 {
		return fmt.Errorf("-keys must be a multiple of %d and at least %d", batch, minKeys)
	}
	if *pages < 1 {
		return errors.New("-pages must be at least 1")
	}
	s := &store{}
	shapes := s.shapes()
	if *list {
		for _, shape := range shapes {
			report{"name": shape.name, "title": shape.title}.print()
		}
		return nil
	}
	for _, client := range []**clientv3.Client{&s.client, &s.other} {
		var err error
		if *client, err = connect(); err != nil {
			return err
		}
	}
	for {
		line, err := input.ReadString('\n')
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("failed to read the standard input: %w", err)
		}
		name := strings.TrimSpace(line)
		at := slices.IndexFunc(shapes, func(shape shape) bool { return shape.name == name })
		if at < 0 {
			return fmt.Errorf("unknown shape %q (see -list)", name)
		}
		if err := s.measure(shapes[at]); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
}

func main() {
	log.SetFlags(0)
	flag.Parse()
	if err := run(); err != nil {
		log.Fatal(err)
	}
}
