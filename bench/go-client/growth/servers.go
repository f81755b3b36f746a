// Starts, stops and inspects the server processes.
package main

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

type server struct {
	name, address, monitor, route string
	process                       *os.Process
	// What the earlier processes of this server used.
	pastCPU     float64
	pastPeakMiB int
}

var (
	directory string
	servers   []*server
)

func startServers() {
	directory = must(os.MkdirTemp("", "growth"))
	var routes []string
	for i := range replicas {
		s := &server{name: fmt.Sprint("n", i), address: freeAddress(), monitor: freeAddress(), route: freeAddress()}
		servers, routes = append(servers, s), append(routes, "nats://"+s.route)
	}
	for _, s := range servers {
		config := fmt.Sprintf("server_name: %s\nlisten: %s\nhttp: %s\njetstream { store_dir: %q, limits { default_max_consumers: 1000000 }, %s }\n",
			s.name, s.address, s.monitor, s.path(""), os.Getenv("JETSTREAM"))
		config += os.Getenv("CONFIG") + "\n"
		if replicas > 1 {
			config += fmt.Sprintf("cluster { name: c, listen: %s, routes: [%s] }\n", s.route, strings.Join(routes, ", "))
		}
		check(os.WriteFile(s.path(".conf"), []byte(config), 0o600))
		s.start()
	}
	awaitHealth()
}

func removeServers() {
	for _, s := range servers {
		s.stop(syscall.SIGKILL)
	}
	if os.Getenv("KEEP") == "" {
		os.RemoveAll(directory)
	}
}

// lastPort is below the ephemeral range, so that no outgoing connection takes the port of a server that is down.
var lastPort = 10_000 + os.Getpid()%1000*20

func freeAddress() string {
	for range 1000 {
		lastPort++
		if listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", lastPort)); err == nil {
			listener.Close()
			return listener.Addr().String()
		}
	}
	fail("no port is free")
	return ""
}

func awaitHealth() {
	for _, s := range servers {
		until(s.name+" is healthy", s.isHealthy)
	}
}

func (s *server) path(suffix string) string {
	return filepath.Join(directory, s.name+suffix)
}

// start runs the server, through a wrapper command if one is given. The wrapper must keep the process id.
func (s *server) start(wrapper ...string) {
	words := slices.Concat(wrapper, []string{binary, "-c", s.path(".conf")})
	log := must(os.OpenFile(s.path(".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600))
	defer log.Close()
	command := exec.Command(words[0], words[1:]...)
	command.Stderr = log
	check(command.Start())
	s.process = command.Process
}

func (s *server) stop(signal syscall.Signal) {
	if s.process == nil {
		return
	}
	s.pastPeakMiB = max(s.pastPeakMiB, s.statusMiB("VmHWM"))
	s.process.Signal(signal)
	if state, err := s.process.Wait(); err == nil {
		s.pastCPU += (state.UserTime() + state.SystemTime()).Seconds()
	}
	s.process = nil
}

func (s *server) isHealthy() bool {
	response, err := (&http.Client{Timeout: 30 * time.Second}).Get("http://" + s.monitor + "/healthz")
	if err != nil {
		return false
	}
	response.Body.Close()
	return response.StatusCode == http.StatusOK
}

// procNumber reads the word at an index after a marker in one of the process's files in /proc. It is 0 without a process.
func (s *server) procNumber(file, marker string, index int) int {
	process := s.process
	if process == nil {
		return 0
	}
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", process.Pid, file))
	_, rest, found := strings.Cut(string(text), marker)
	if !found {
		return 0
	}
	number, _ := strconv.Atoi(strings.Fields(rest)[index])
	return number
}

func (s *server) statusMiB(field string) int {
	return s.procNumber("status", field+":", 0) / 1024
}

// runQueueDelay is the total time for which the main thread was ready to run but had no CPU.
func (s *server) runQueueDelay() time.Duration {
	return time.Duration(s.procNumber("schedstat", " ", 0))
}

// cpuSeconds is the processor time of all servers together.
func cpuSeconds() (sum float64) {
	const userTicks, systemTicks, ticksPerSecond = 11, 12, 100
	for _, s := range servers {
		sum += s.pastCPU + float64(s.procNumber("stat", ")", userTicks)+s.procNumber("stat", ")", systemTicks))/ticksPerSecond
	}
	return sum
}

// residentMiB is the memory of the largest server.
func residentMiB() (largest int) {
	for _, s := range servers {
		largest = max(largest, s.statusMiB("VmRSS"))
	}
	return largest
}

// peakMiB is the most memory that any server has had.
func peakMiB() (largest int) {
	for _, s := range servers {
		largest = max(largest, s.pastPeakMiB, s.statusMiB("VmHWM"))
	}
	return largest
}
