// Package launcher configures, starts, stops and inspects the servers of the benchmarks that are
// written in Go.
//
// In the environment, JETSTREAM adds settings to the jetstream block and CONFIG to the top level,
// and KEEP=1 keeps the stores and logs. Under bench/volumes/with-volumes, each server stores on its
// own simulated device.
package launcher

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	maxResponseTime = 30 * time.Second
	maxPort         = 32767
)

// MaxStopTime is how long a server may take to exit before it is killed.
var MaxStopTime = time.Minute

type Server struct {
	Name, Binary, Address, Store, ConfigPath string
	Process                                  *os.Process // It is nil while the server is stopped.
	monitor, route                           string
	// What the earlier processes of this server used.
	pastCPUSeconds float64
	pastPeakMiB    int
}

type Cluster []*Server

// lastPort stays below the ports of outgoing connections, which could otherwise take that of a
// stopped server.
var lastPort = 10000 + rand.IntN(9000)

var portLock sync.Mutex

// FreeAddress returns a loopback address with an unused port.
func FreeAddress() string {
	portLock.Lock()
	defer portLock.Unlock()
	for lastPort++; lastPort <= maxPort; lastPort++ {
		if listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", lastPort)); err == nil {
			listener.Close()
			return listener.Addr().String()
		}
	}
	panic("no port is free")
}

// New assigns names, ports and paths. A cluster of one is a standalone server.
func New(binary string, size int) (c Cluster, err error) {
	directory, err := os.MkdirTemp("", "midge-bench-")
	if err != nil {
		return nil, err
	}
	for i := range size {
		s := &Server{Name: fmt.Sprint("n", i), Binary: binary, Address: FreeAddress(), monitor: FreeAddress(), route: FreeAddress()}
		s.Store, s.ConfigPath = filepath.Join(directory, s.Name), filepath.Join(directory, s.Name+".conf")
		if volumes := os.Getenv("VOLUMES"); volumes != "" {
			s.Store = filepath.Join(volumes, s.Name, filepath.Base(directory))
		}
		c = append(c, s)
	}
	return c, nil
}

// Launch writes a server's configuration, with further settings for the jetstream block and the top
// level, and starts the server.
func (c Cluster) Launch(s *Server, jetstream, more string) error {
	return s.Launch(fmt.Sprintf("jetstream {\nstore_dir: %q\n%s\n%s\n}\n%s\n%s", s.Store, jetstream, os.Getenv("JETSTREAM"), more, c.ClusterBlock(s)))
}

// ClusterBlock returns the configuration of a server's routes, which is empty for a standalone
// server.
func (c Cluster) ClusterBlock(s *Server) string {
	if len(c) == 1 {
		return ""
	}
	var routes []string
	for _, other := range c {
		routes = append(routes, "nats://"+other.route)
	}
	return fmt.Sprintf("cluster { name: c, listen: %q, routes: [%s] }", s.route, strings.Join(routes, ", "))
}

// Launch starts the server with these settings besides its name and ports.
func (s *Server) Launch(settings string) error {
	text := fmt.Sprintf("server_name: %s\nlisten: %q\nhttp: %q\n%s\n%s\n", s.Name, s.Address, s.monitor, settings, os.Getenv("CONFIG"))
	if err := os.WriteFile(s.ConfigPath, []byte(text), 0o600); err != nil {
		return err
	}
	return s.Start()
}

// Remove kills the servers and deletes their files.
func (c Cluster) Remove(keepsFiles bool) {
	for _, s := range c {
		s.Stop(syscall.SIGKILL)
	}
	for _, s := range c {
		if !keepsFiles && os.Getenv("KEEP") == "" {
			os.RemoveAll(s.Store)
			os.RemoveAll(filepath.Dir(s.ConfigPath))
		}
	}
}

// CPUSeconds is the CPU time of all servers, including their earlier processes.
func (c Cluster) CPUSeconds() (sum float64) {
	for _, s := range c {
		sum += s.pastCPUSeconds + s.cpuSeconds()
	}
	return sum
}

// cpuSeconds reads the process's CPU clock, as clock_getcpuclockid names it. The times in /proc are
// rounded to 10 ms.
func (s *Server) cpuSeconds() float64 {
	const schedulerClock = 2
	var used unix.Timespec
	process := s.Process
	if process == nil || unix.ClockGettime(int32(^process.Pid<<3|schedulerClock), &used) != nil {
		return 0
	}
	return time.Duration(used.Nano()).Seconds()
}

func (s *Server) LogPath() string { return strings.TrimSuffix(s.ConfigPath, ".conf") + ".log" }

// Start runs the server, through a wrapper command if one is given. The wrapper must keep the
// process ID.
func (s *Server) Start(wrapper ...string) error {
	log, err := os.OpenFile(s.LogPath(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	words := slices.Concat(wrapper, []string{s.Binary, "-c", s.ConfigPath})
	command := exec.Command(words[0], words[1:]...)
	command.Stdout, command.Stderr = log, log
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	err = command.Start()
	s.Process = command.Process
	return err
}

// Stop sends the signal and waits for the server to exit.
func (s *Server) Stop(signal syscall.Signal) error {
	process := s.Process
	if process == nil {
		return nil
	}
	// A process that has exited has no memory.
	hasCrashed := s.StatusMiB("VmRSS") == 0
	s.pastPeakMiB = s.PeakMiB()
	process.Signal(signal)
	overdue := time.AfterFunc(MaxStopTime, func() { process.Kill() })
	if state, err := process.Wait(); err == nil {
		s.pastCPUSeconds += (state.UserTime() + state.SystemTime()).Seconds()
	}
	s.Process = nil
	switch {
	case !overdue.Stop():
		return errors.New(s.Name + " did not exit")
	case hasCrashed:
		return errors.New(s.Name + " had already exited")
	}
	return nil
}

// Get reports whether a monitoring endpoint responded with success. It decodes the response unless
// `into` is nil.
func (s *Server) Get(path string, into any) bool {
	body, err := s.Read(path)
	return err == nil && (into == nil || json.Unmarshal(body, into) == nil)
}

// Read returns the response of a monitoring endpoint.
func (s *Server) Read(path string) ([]byte, error) {
	response, err := (&http.Client{Timeout: maxResponseTime}).Get("http://" + s.monitor + path)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, errors.New(path + ": " + response.Status)
	}
	return io.ReadAll(response.Body)
}

func (s *Server) IsHealthy() bool { return s.Get("/healthz", nil) }

func (s *Server) StatusMiB(field string) int { return s.procNumber("status", field+":", 0) / 1024 }

// PeakMiB is the most memory that any process of this server has had.
func (s *Server) PeakMiB() int { return max(s.pastPeakMiB, s.StatusMiB("VmHWM")) }

// ResetPeaks lets PeakMiB begin again at the memory that each server has now.
func (c Cluster) ResetPeaks() {
	const resetsPeakRSS = "5"
	for _, s := range c {
		if s.pastPeakMiB = 0; s.Process != nil {
			os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", s.Process.Pid), []byte(resetsPeakRSS), 0)
		}
	}
}

// RunQueueDelay is the total time for which the main thread was ready to run but had no CPU.
func (s *Server) RunQueueDelay() time.Duration {
	return time.Duration(s.procNumber("schedstat", " ", 0))
}

// procNumber reads the word at an index after a marker in one of the process's files in /proc. It
// is 0 without a process.
func (s *Server) procNumber(file, marker string, index int) int {
	process := s.Process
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
