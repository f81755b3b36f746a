// This program compares the CPU time of ordinary operations on two server executables. See
// README.md.
package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"midge/bench/launcher"
)

// A row starts its servers in prepare, and returns the step that is measured. A step panics if its
// result is wrong.
type row struct {
	name        string
	steps       int // in one round
	size        int // operations in one step
	concurrency int // steps at a time
	prepare     func(*rig) step
}
type step func(i int)

// cost is in microseconds per operation, apart from the peak memory and the longest pause.
type cost struct{ cold, cpu, jit, wall, peakMiB, pauseMillis float64 }
type pair struct{ a, b cost }

var (
	rows       []row
	scratch    string
	ctx        = context.Background()
	only       = flag.String("only", ".*", "comma-separated regular expressions for whole row names")
	onlySize   = flag.String("size", "", "usual or x10: run only the rows of this size")
	maxRatio   = flag.Float64("max", 0, "exit with 1 if a warm CPU ratio is above this")
	warmUp     = flag.Int("warm", 2, "unmeasured rounds between the cold round and the warm ones")
	rounds     = flag.Int("rounds", 2, "warm rounds")
	runs       = flag.Int("runs", 1, "runs with fresh servers; the pair with the median warm ratio counts")
	reuse      = flag.Bool("reuse", false, "keep JetStream servers from row to row: quicker and warmer, but the cold column means little")
	together   = flag.Bool("together", false, "run both executables at once; under taskset with one CPU, changes in the machine's speed then affect both alike")
	list       = flag.Bool("list", false, "print the row names")
	terminates = flag.Bool("term", false, "stop servers with SIGTERM, so that a profiler can write its output")
	options    = [2]*string{flag.String("js-a", "", "further settings for the first server's jetstream block"), flag.String("js-b", "", "further settings for the second server's jetstream block")}
)

// bothSizes lets define add its rows twice: at a usual size, and with the suffix "-x10" at ten
// times that.
func bothSizes(define func(suffix string, times int)) {
	define("", 1)
	define("-x10", 10)
}

func must[T any](v T, err error) T { check(err); return v }
func check(err error) {
	if err != nil {
		panic(err)
	}
}

func expect[T comparable](got, want T) {
	if got != want {
		panic(fmt.Sprint("got ", got, ", want ", want))
	}
}

func receive[T any](from <-chan T) T {
	select {
	case v := <-from:
		return v
	case <-time.After(20 * time.Second):
		panic("nothing arrived")
	}
}

func until(what string, holds func() bool) {
	for began := time.Now(); !holds(); time.Sleep(20 * time.Millisecond) {
		if time.Since(began) > 40*time.Second {
			panic("gave up waiting for " + what)
		}
	}
}

// inParallel calls do(0) to do(count-1), concurrency at a time, and passes a panic on.
func inParallel(count, concurrency int, do step) {
	var next atomic.Int64
	var failure atomic.Value
	var group sync.WaitGroup
	for range concurrency {
		group.Go(func() {
			defer func() {
				if p := recover(); p != nil {
					failure.Store(fmt.Sprint(p))
				}
			}()
			for i := int(next.Add(1)); i <= count && failure.Load() == nil; i = int(next.Add(1)) {
				do(i - 1)
			}
		})
	}
	if group.Wait(); failure.Load() != nil {
		panic(failure.Load())
	}
}

// measure calls awaitOthers once, before the warm rounds.
func (w row) measure(side int, awaitOthers func()) (c cost) {
	r := &rig{side: side, total: w.steps * (2 + *warmUp + *rounds)}
	defer r.close()
	defer func() {
		if p := recover(); p == errLacksFeature {
			none := math.NaN()
			c = cost{none, none, none, none, none, none}
		} else if p != nil {
			for _, s := range r.servers {
				log, _ := os.ReadFile(s.LogPath())
				fmt.Fprintf(os.Stderr, "%s\n", log[max(0, len(log)-1500):])
			}
			panic(fmt.Sprintf("%c: %v", 'A'+side, p))
		}
	}()
	do, done := w.prepare(r), 0
	run := func(rounds int) (c cost) {
		count := rounds * w.steps
		cpu, jit, began := r.cpuNanos(), r.compilers(), time.Now()
		inParallel(count, w.concurrency, func(i int) { do(done + i) })
		done += count
		each := 1000 * float64(count*w.size)
		c.wall, c.cpu = float64(time.Since(began))/each, (r.cpuNanos()-cpu)/each
		for thread, used := range r.compilers() {
			c.jit += (used - jit[thread]) / each
		}
		return
	}
	r.servers.ResetPeaks()
	cold := run(1)
	run(*warmUp)
	awaitOthers()
	r.profile(w.name, func() { c = run(*rounds) })
	// The PINGs cost CPU time, so they get a round of their own.
	c.pauseMillis = r.longestPause(func() { run(1) }).Seconds() * 1000
	c.cold, c.peakMiB = cold.cpu, r.peakMiB()
	r.keep()
	return c
}

// measurePair measures each executable once. A single executable is both sides of the pair.
func (w row) measurePair() pair {
	costs := make([]cost, flag.NArg())
	measureFreely := func(side int) { costs[side] = w.measure(side, func() {}) }
	switch {
	case strings.HasPrefix(w.name, "light") || strings.HasPrefix(w.name, "idle"):
		// A paced row would make up for a wait with a burst, which costs less per operation.
		inParallel(len(costs), len(costs), measureFreely)
	case *together:
		var warming sync.WaitGroup
		warming.Add(len(costs))
		inParallel(len(costs), len(costs), func(side int) {
			arrive := sync.OnceFunc(warming.Done)
			defer arrive() // A side that fails must not block the other.
			costs[side] = w.measure(side, func() { arrive(); warming.Wait() })
		})
	default:
		inParallel(len(costs), 1, measureFreely)
	}
	return pair{costs[0], costs[len(costs)-1]}
}

func (w row) compare() (passed bool) {
	defer func() {
		if p := recover(); p != nil {
			fmt.Printf("%-32s FAILED on %v\n", w.name, p)
		}
	}()
	pairs := make([]pair, *runs)
	for i := range pairs {
		pairs[i] = w.measurePair()
	}
	slices.SortFunc(pairs, func(x, y pair) int {
		// With a single executable, every ratio is 1, and the cost decides.
		return cmp.Or(cmp.Compare(x.a.cpu/x.b.cpu, y.a.cpu/y.b.cpu), cmp.Compare(x.a.cpu, y.a.cpu))
	})
	a, b := pairs[*runs/2].a, pairs[*runs/2].b
	passed = *maxRatio == 0 || math.IsNaN(a.cpu/b.cpu) || a.cpu/b.cpu <= *maxRatio
	warning := ""
	if !passed {
		warning = " ABOVE"
	}
	line := fmt.Sprintf("%-32s %9.1f %9.1f %6.2f %6.2f %6.2f %9.1f %9.1f %6.2f %5.0f %5.0f %7.0f %7.0f %5s%s\n", w.name, a.cpu, b.cpu, a.cpu/b.cpu, (a.cpu-a.jit)/(b.cpu-b.jit),
		a.cold/b.cold, a.wall, b.wall, a.wall/b.wall, a.peakMiB, b.peakMiB, a.pauseMillis, b.pauseMillis, words("/proc/loadavg")[0], warning)
	fmt.Print(strings.ReplaceAll(line, "NaN", "  -"))
	return
}

func main() {
	flag.Parse()
	for _, addRows := range []func(){
		coreRows, accountRows, streamRows, removalRows, searchRows, monitoringRows, mqttRows, httpRows,
		protectionRows, backupRows, tierRows, commandRows, oidcRows, lightRows,
	} {
		addRows()
	}
	wanted := regexp.MustCompile("^(" + strings.ReplaceAll(*only, ",", "|") + ")$")
	rows = slices.DeleteFunc(rows, func(w row) bool { return !wanted.MatchString(w.name) })
	isAnyWanted := len(rows) > 0
	rows = slices.DeleteFunc(rows, func(w row) bool {
		return *onlySize != "" && (*onlySize == "x10") != strings.Contains(w.name, "-x10")
	})
	if *list {
		for _, w := range rows {
			fmt.Println(w.name)
		}
		return
	}
	if flag.NArg() < 1 || flag.NArg() > 2 || !isAnyWanted || !slices.Contains([]string{"", "usual", "x10"}, *onlySize) || *runs < 1 || *rounds < 1 || *warmUp < 0 {
		fmt.Println("usage: costs [FLAGS] SERVER-A [SERVER-B], with at least one row; see -help and -list")
		os.Exit(2)
	}
	fmt.Printf("%-32s %9s %9s %6s %6s %6s %9s %9s %6s %5s %5s %7s %7s %5s\n", "us per operation", "CPU A", "CPU B", "warm", "no JIT", "cold", "wall A", "wall B", "wall", "MiB A", "MiB B", "pause A", "pause B", "load")
	code := 0
	scratch = must(os.MkdirTemp("", "costs"))
	for _, w := range rows {
		if !w.compare() {
			code = 1
		}
	}
	for _, servers := range kept.Range {
		remove(servers.(launcher.Cluster))
	}
	os.RemoveAll(scratch)
	os.Exit(code)
}
