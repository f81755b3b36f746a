// Power cuts the power of real servers at the block device, and checks that everything they
// acknowledged is still there. See README.md.
package main

import (
	"flag"
	"fmt"
	"math/rand"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

const (
	exitFailed    = 1
	exitCannotRun = 2
	// Each round stores this many messages before its cut.
	minPublishes = 500
)

var (
	size    = flag.Int("nodes", 1, "servers: 1 or 3")
	victims = flag.Int("victims", 3, "at most this many servers lose power at once")
	cuts    = flag.Int("cuts", 5, "power cuts under load; a quarter are repeated during the next start")
	limit   = flag.Duration("limit", time.Hour, "no further load starts after this time")
	seconds = flag.Float64("seconds", 6, "the longest load before a cut")
	recycle = flag.Bool("recycle", false, "before each cut, wait up to 30 s until a spare log file has been used again")
	fsType  = flag.String("fs", "ext4", "ext4 or xfs")
	latency = flag.Int("latency", 3000, "microseconds for a write")
	config  = flag.String("js", "", "settings for the jetstream block, such as 'key: secret' or 'write_caching: true'")
	from    = flag.String("from", "", "an earlier release, which runs until the first cut (odd seeds) or a clean stop (even seeds)")
	lie     = flag.Bool("lie", false, "the device ignores flushes for 50 ms, so every server must fail")
	seed    = flag.Int64("seed", 1, "chooses times, victims and sectors")

	random *rand.Rand
)

func main() {
	flag.Parse()
	if flag.NArg() != 1 {
		cannotRun("usage: power [flags] SERVER")
	}
	isolate()
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	go func() { must(fmt.Errorf("%v", <-signals)) }()
	random = rand.New(rand.NewSource(*seed))

	createNodes()
	if *from != "" {
		start(nodes, *from)
	} else {
		start(nodes, flag.Arg(0))
	}
	awaitHealth()
	createAssets()
	for _, n := range nodes {
		run("sync", "-f", n.mount)
	}
	restarted, began := nodes, time.Now()
	for round := 0; round < *cuts && !hasFailed() && time.Since(began) < *limit; round++ {
		for _, n := range restarted {
			go n.watchRenames()
			if *lie {
				must(n.control("lie"))
			}
		}
		restarted = chooseVictims()
		playRound(restarted, round == 0 && *from != "" && *seed%2 == 0)
		check()
	}
	finish()
}

func cannotRun(reason string) {
	fmt.Fprintln(os.Stderr, reason)
	os.Exit(exitCannotRun)
}

// isolate restarts the program in mount and network namespaces of its own.
func isolate() {
	if os.Getenv("POWER_ISOLATED") != "" {
		run("ip", "link", "set", "lo", "up")
		return
	}
	if missing := missingPrerequisites(); len(missing) > 0 {
		cannotRun("NOT RUN: power needs " + strings.Join(missing, ", "))
	}
	unshare, err := exec.LookPath("unshare")
	must(err)
	must(syscall.Exec(unshare, append([]string{"unshare", "-mn"}, os.Args...), append(os.Environ(), "POWER_ISOLATED=1")))
}

func missingPrerequisites() (missing []string) {
	for _, program := range []string{flag.Arg(0), "cc", "pkg-config", "unshare", "ip", "losetup", "blockdev", "mount", "mkfs." + *fsType} {
		if _, err := exec.LookPath(program); err != nil {
			missing = append(missing, program)
		}
	}
	for _, path := range []string{"/dev/fuse", "/dev/loop-control"} {
		if _, err := os.Stat(path); err != nil {
			missing = append(missing, path)
		}
	}
	if exec.Command("pkg-config", "--atleast-version=3.12", "fuse3").Run() != nil {
		missing = append(missing, "libfuse3-dev 3.12 or later")
	}
	if exec.Command("unshare", "-mn", "true").Run() != nil {
		missing = append(missing, "root with the right to create namespaces")
	}
	return missing
}

func chooseVictims() (chosen []*node) {
	for _, i := range random.Perm(*size)[:min(*size, *victims)] {
		chosen = append(chosen, nodes[i])
	}
	return chosen
}

// playRound interrupts some servers under load, and returns when all are healthy again.
func playRound(some []*node, stopsCleanly bool) {
	setCaching("true")
	stopLoad := startLoad()
	awaitMomentToCut(some)
	setCaching("false")
	safeBefore = time.Now().Add(-*allow)
	if stopsCleanly {
		for _, n := range some {
			must(n.Stop(syscall.SIGTERM))
			n.unmount()
		}
	} else {
		cutPower(some)
		count("cuts", 1)
	}
	if hasLostQuorum := 2*len(some) > *size; hasLostQuorum {
		stopLoad()
	} else {
		pauseUpTo(2)
	}
	start(some, flag.Arg(0))
	for random.Intn(4) == 0 {
		pauseUpTo(1.5)
		cutPower(some)
		count("cuts-during-start", 1)
		start(some, flag.Arg(0))
	}
	awaitHealth()
	stopLoad()
}

// awaitMomentToCut returns just after a log file was renamed, during a write-back, or at a random
// time.
func awaitMomentToCut(some []*node) {
	if !awaitCount("publishes", minPublishes) {
		must(fmt.Errorf("fewer than %d publishes were acknowledged", minPublishes))
	}
	if *recycle && *size == 1 {
		awaitCount("recycled-redo", 1)
	} else if *recycle {
		awaitCount("recycled-journal", *size)
	}
	pauseUpTo(*seconds)
	switch random.Intn(3) {
	case 0:
		select {
		case <-renamed:
			count("cuts-at-a-rename", 1)
		case <-time.After(time.Duration(*seconds * float64(time.Second))):
		}
		pauseUpTo(8 * float64(*latency) / 1e6)
	case 1:
		for _, n := range some {
			n.writeBack()
		}
	}
}

func pauseUpTo(maxSeconds float64) {
	time.Sleep(time.Duration(random.Float64() * maxSeconds * float64(time.Second)))
}
