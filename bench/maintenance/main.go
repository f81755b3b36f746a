// maintenance shows what ordinary applications notice of planned operations on a cluster, and of
// the failure of one server. Usage: maintenance [-events a,b] [-apps a,b] SERVER. See README.md.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"
)

var (
	eventNames  = flag.String("events", "", "some of "+namesOf(events))
	appNames    = flag.String("apps", "", "some of "+namesOf(apps)+" (the default), and of "+namesOf(slices.Concat(otherUploaders, allWays()))+"; * matches any text")
	matrix      = flag.Bool("matrix", false, "run every way of consuming of every client library, with other defaults: "+matrixDefaults)
	savePath    = flag.String("save", "", "add the results to this baseline file, replacing the same rows")
	comparePath = flag.String("compare", "", "judge each row by this baseline instead of the bounds")
	tolerance   = flag.Duration("tolerance", time.Second, "by how much a pause may exceed the baseline's; the rests of the feeds are part of every pause")
	load        = flag.Int("load", 120, "the messages per second that the event balance adds to each of the readers' streams")
	observe     = flag.Duration("observe", 3*time.Second, "how long a round lasts at least, from the start of its event")
	rounds      = flag.Int("rounds", 3, "how often each event happens, each time to the next server")
	speed       = flag.Float64("speed", 1, "multiplies the pace of the applications: more hits rare moments, 0.5 suits a busy machine")
	patience    = flag.Duration("patience", 35*time.Second, "how long to wait for applications to recover")
	rateLimit   = flag.String("rate-limit", "", "the contents of a rate_limit block for the applications (Midge only); expect pauses and errors")
	verbose     = flag.Bool("v", false, "log each step, error and long pause, and keep the servers' logs and stores")
	backlog     = flag.Int("backlog", 0, "the number of messages, on 100,000 subjects, with which the stream LOG begins")
	jsCommand   = flag.String("js", "bun nats-js.ts", "the command of the js- applications")
	pyCommand   = flag.String("py", "python3 nats_py.py", "the command of the py- applications")

	// ctx has no deadline, so the client's default timeouts apply.
	ctx = context.Background()
)

// The matrix observes until the pulls that were open at the event have expired, and waits for three
// missed heartbeats.
const matrixDefaults = "-events balance,stream-stepdown,stepdown,term,kill -rounds 1 -speed 0.06 -tolerance 2s -observe 32s -patience 50s"

func main() {
	flag.Parse()
	chosenApps := apps
	if *matrix {
		flag.CommandLine.Parse(append(strings.Fields(matrixDefaults), os.Args[1:]...))
		chosenApps = allWays()
	}
	if flag.NArg() != 1 || *rounds < 1 || *speed <= 0 {
		fmt.Fprintln(os.Stderr, "usage: maintenance [flags] SERVER")
		flag.PrintDefaults()
		os.Exit(2)
	}
	interrupted := make(chan os.Signal, 1)
	signal.Notify(interrupted, os.Interrupt, syscall.SIGTERM)
	go func() { giveUp(<-interrupted) }()

	chosenEvents := choose(events, *eventNames)
	if *appNames != "" {
		chosenApps = choose(slices.Concat(apps, otherUploaders, allWays()), *appNames)
	}
	judge, results := func(r row) (bool, string) { return r.passes(), "" }, newBaseline()
	if _, err := os.Stat(*savePath); err == nil {
		results = loadBaseline(*savePath)
	}
	if *comparePath != "" {
		judge = loadBaseline(*comparePath).judge
	}
	for _, l := range libraries {
		if slices.ContainsFunc(chosenApps, l.isUsedBy) {
			l.compile()
		}
	}
	fmt.Printf(rowFormat, "event", "app", "server", "ops", "errors", "wrong", "pause", "", "")
	passed, failed := 0, 0
	for _, e := range chosenEvents {
		for _, row := range summarize(e, chosenApps, play(e, chosenApps)) {
			results.Rows[row.key()] = row.outcome()
			passes, note := judge(row)
			row.print(passes, note)
			if passes {
				passed++
			} else {
				failed++
			}
		}
		if *savePath != "" {
			results.save(*savePath)
		}
	}
	fmt.Printf("%d passed, %d failed\n", passed, failed)
	if failed > 0 {
		os.Exit(1)
	}
}

// play runs all rounds of an event on a new cluster, and returns their clients.
func play(e event, apps []app) (clients []*client) {
	c := startCluster(flag.Arg(0), e)
	defer c.remove()
	createAssets(c)
	for number := range *rounds {
		clients = append(clients, playRound(c, e, apps, number)...)
		if e.leaders == untouched {
			break // A balancer moves a leader only once in several minutes.
		}
	}
	return clients
}

func namesOf[T fmt.Stringer](all []T) string {
	var names []string
	for _, one := range all {
		names = append(names, one.String())
	}
	return strings.Join(names, ",")
}

func choose[T fmt.Stringer](all []T, names string) (chosen []T) {
	if names == "" {
		return all
	}
	for name := range strings.SplitSeq(names, ",") {
		matches := slices.DeleteFunc(slices.Clone(all), func(one T) bool { return !must(path.Match(name, one.String())) })
		if len(matches) == 0 {
			giveUp(name, "is not one of", namesOf(all))
		}
		chosen = append(chosen, matches...)
	}
	return chosen
}

func trace(what ...any) {
	if *verbose {
		fmt.Fprint(os.Stderr, time.Now().Format("15:04:05.000 "), fmt.Sprintln(what...))
	}
}

// giveUp ends a run that cannot be judged.
func giveUp(why ...any) {
	fmt.Print("GAVE UP: ", fmt.Sprintln(why...))
	if c := running.Load(); c != nil {
		c.remove()
	}
	os.Exit(2)
}

func check(err error) {
	if err != nil {
		giveUp(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// within reports whether the condition came true in time.
func within(limit time.Duration, holds func() bool) bool {
	for end := time.Now().Add(limit); !holds(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(end) {
			return false
		}
	}
	return true
}

// insist repeats a step of setting up, operating or verifying. Measured operations are never
// repeated.
func insist[T any](what string, step func() (T, error)) (value T) {
	var err error
	if !within(time.Minute, func() bool { value, err = step(); return err == nil }) {
		giveUp(what+":", err)
	}
	return value
}
