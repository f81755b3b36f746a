// This program measures loss and delay beside slow subscribers, and checks the servers against
// nats-server. See README.md.
package main

import (
	"crypto/sha256"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"sync"
	"syscall"
	"time"
)

var (
	only     = flag.String("only", "", "a regular expression that selects cells")
	extra    = flag.String("cell", "", "run this cell instead of the grid")
	parallel = flag.Int("parallel", 5, "cells at a time")
	again    = flag.Bool("again", false, "measure the last server again, although it has saved results")
	jsonPath = flag.String("json", "", "write the results of each cell to this file, instead of the report")
	isChild  = flag.Bool("child", false, "internal: measure -cell, and print the result as JSON")
	saved    = flag.String("saved", "../../build/bench/back-pressure-results", "the directory of saved results")
)

// startGap keeps the bursts at the start of two cells apart.
const startGap = 1200 * time.Millisecond

func must[T any](v T, err error) T { check(err); return v }
func check(err error) {
	if err != nil {
		panic(err)
	}
}

// measureApart measures a cell in a process of its own, so that a failure ends only that cell.
func measureApart(binary string, c cell) (r result) {
	command := exec.Command(must(os.Executable()), "-child", "-cell", c.name, binary)
	command.Stderr = os.Stderr
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	output, err := command.Output()
	if err != nil {
		return result{LostPercent: -1}
	}
	check(json.Unmarshal(output, &r))
	return r
}

// resultsOf measures the cells for which the executable has no saved result.
func resultsOf(binary string, cells []cell, isFresh bool) []result {
	executable := sha256.Sum256(must(os.ReadFile(binary)))
	results := make([]result, len(cells))
	slots := make(chan struct{}, *parallel)
	var running sync.WaitGroup
	for index, c := range cells {
		name := sha256.Sum256([]byte(c.name))
		path := filepath.Join(*saved, fmt.Sprintf("%x-%x.json", executable[:6], name[:6]))
		if text, err := os.ReadFile(path); err == nil && !isFresh {
			check(json.Unmarshal(text, &results[index]))
			continue
		}
		slots <- struct{}{}
		running.Go(func() {
			results[index] = measureApart(binary, c)
			if results[index].LostPercent >= 0 {
				check(os.WriteFile(path, must(json.Marshal(results[index])), 0o644))
			}
			fmt.Fprintf(os.Stderr, "%s, %s: %s\n", filepath.Base(binary), c.name, results[index])
			<-slots
		})
		time.Sleep(startGap)
	}
	running.Wait()
	return results
}

func (r result) String() string {
	if r.LostPercent < 0 {
		return "failed"
	}
	return fmt.Sprintf("%4.1f%% %4.1f s", r.LostPercent, r.Delay)
}

// A requirement applies to some cells, and compares a result with that of nats-server.
type requirement struct {
	name    string
	applies func(c cell, reference result) bool
	holds   func(own, reference result) bool
}

func losesNothing(own, _ result) bool { return own.LostPercent == 0 }

var requirements = []requirement{
	{"1. No loss where nats-server has none", func(_ cell, reference result) bool { return reference.LostPercent == 0 }, losesNothing},
	{"2. At most 1 s more delay than nats-server", func(c cell, _ result) bool { return len(c.company) > 0 },
		func(own, reference result) bool { return own.Delay <= reference.Delay+1 }},
	{"3. Lone or equally slow receivers lose nothing", func(c cell, _ result) bool { return c.mustPace() }, losesNothing},
	{"4. A hopeless subscriber delays a feed half as long, or 0.25 s", func(c cell, _ result) bool { return c.isHopeless() },
		func(own, reference result) bool { return own.Delay <= max(reference.Delay/2, 0.25) }},
}

// report prints the loss and delay of each cell, with the numbers of the requirements that it
// misses, and then the counts.
func report(binaries []string, cells []cell, results [][]result) {
	fmt.Printf("%-64s", "")
	for _, binary := range binaries {
		fmt.Printf(" | %-17s", filepath.Base(binary))
	}
	for index, c := range cells {
		fmt.Printf("\n%-64s", c.name)
		for _, own := range results {
			missed := ""
			for _, one := range requirements {
				if one.applies(c, results[0][index]) && !one.holds(own[index], results[0][index]) {
					missed += "!" + one.name[:1]
				}
			}
			fmt.Printf(" | %-17s", fmt.Sprint(own[index], " ", missed))
		}
	}
	fmt.Println()
	for _, one := range requirements {
		fmt.Printf("\n%-64s", one.name)
		for _, own := range results {
			met, count := 0, 0
			for index, c := range cells {
				if one.applies(c, results[0][index]) {
					count++
					if one.holds(own[index], results[0][index]) {
						met++
					}
				}
			}
			fmt.Printf(" | %-17s", fmt.Sprint(met, " of ", count))
		}
	}
	fmt.Println()
}

// writeResults writes a JSON object that maps each cell to its results, in the order of the
// servers.
func writeResults(cells []cell, results [][]result) {
	byCell := map[string][]result{}
	for _, own := range results {
		for index, c := range cells {
			byCell[c.name] = append(byCell[c.name], own[index])
		}
	}
	check(os.WriteFile(*jsonPath, must(json.Marshal(byCell)), 0o644))
}

func main() {
	flag.Parse()
	binaries := flag.Args()
	if len(binaries) == 0 {
		fmt.Fprintln(os.Stderr, "usage: back-pressure [FLAGS] NATS_SERVER [SERVER...]")
		flag.PrintDefaults()
		os.Exit(2)
	}
	if *isChild {
		check(json.NewEncoder(os.Stdout).Encode(measure(binaries[0], parseCell(*extra))))
		return
	}
	lines := gridLines()
	if *extra != "" {
		lines = []string{*extra}
	}
	var cells []cell
	selected := regexp.MustCompile(*only)
	for _, line := range lines {
		if selected.MatchString(line) {
			cells = append(cells, parseCell(line))
		}
	}
	check(os.MkdirAll(*saved, 0o755))
	var results [][]result
	for index, binary := range binaries {
		results = append(results, resultsOf(must(filepath.Abs(binary)), cells, *again && index == len(binaries)-1))
	}
	if *jsonPath != "" {
		writeResults(cells, results)
	} else {
		report(binaries, cells, results)
	}
}
