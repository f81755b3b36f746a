// growth grows one thing on a server and prints what that costs, as one line of names and values.
// Usage: growth SERVER SHAPE SIZE [REPLICAS]. See README.md.
package main

import (
	"fmt"
	"maps"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

var shapes = map[string]func(size int){
	"subjects":   subjects,
	"restart":    restartWithSubjects,
	"rare":       rare,
	"bucket":     bucket,
	"updates":    updates,
	"consumers":  consumers,
	"watchers":   watchers,
	"lagging":    lagging,
	"pending":    pending,
	"scaling":    scaling,
	"schedules":  schedules,
	"ttl":        ttl,
	"ids":        ids,
	"memory":     memory,
	"slowsubs":   slowSubscribers,
	"slowdisk":   slowDisk,
	"stopped":    stoppedFollower,
	"operations": operations,
	"overdue":    overdue,
}

var (
	binary     string
	replicas   = 1
	phaseLimit = 2 * time.Minute

	lineLock sync.Mutex
	line     []string
)

func main() {
	if len(os.Args) == 4 && os.Args[1] == bystanderFlag {
		pingUntilStopped(&server{Address: os.Args[2], Process: must(os.FindProcess(must(strconv.Atoi(os.Args[3]))))})
		return
	}
	if len(os.Args) < 4 || shapes[os.Args[2]] == nil {
		fmt.Printf("usage: growth SERVER %s SIZE [REPLICAS]\n", strings.Join(slices.Sorted(maps.Keys(shapes)), "|"))
		os.Exit(2)
	}
	binary = os.Args[1]
	shape, size := os.Args[2], must(strconv.Atoi(os.Args[3]))
	if len(os.Args) > 4 {
		replicas = must(strconv.Atoi(os.Args[4]))
	}
	if limit := os.Getenv("LIMIT"); limit != "" {
		phaseLimit = must(time.ParseDuration(limit))
	}
	interrupted := make(chan os.Signal, 1)
	signal.Notify(interrupted, syscall.SIGINT, syscall.SIGTERM)
	go func() { fail(<-interrupted) }()

	report("shape", shape)
	report("size", size)
	report("replicas", replicas)
	startServers()
	shapes[shape](size)
	exit(0)
}

// report adds one figure to the line.
func report(name string, value any) {
	if number, ok := value.(float64); ok {
		value = fmt.Sprintf("%.2f", number)
	}
	lineLock.Lock()
	defer lineLock.Unlock()
	line = append(line, name, fmt.Sprint(value))
}

// exit keeps the lock, so that clients which fail while the servers stop add nothing to the line.
func exit(code int) {
	report("peak_mib", peakMiB())
	lineLock.Lock()
	fmt.Println(strings.Join(line, " "))
	servers.Remove(false)
	os.Exit(code)
}

func fail(reason any) {
	report("failed", strings.ReplaceAll(fmt.Sprint(reason), " ", "_"))
	exit(1)
}

func check(err error) {
	if err != nil {
		fail(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
