// Runs each server on a file system whose block device can lose power.

package main

import (
	_ "embed"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"time"

	"midge/bench/launcher"
)

var (
	//go:embed device.c
	deviceSource []byte
	directory    string
	cluster      launcher.Cluster
	nodes        []*node
	renamed      = make(chan bool)
	alarmingLine = regexp.MustCompile(`.*(\[FTL\]|damaged|internal error).*`)
)

type node struct {
	*launcher.Server
	// The mount points of the store's file system and of the FUSE device, and the loop device between
	// them.
	mount, deviceMount, loop string
	device                   *exec.Cmd
}

func createNodes() {
	var err error
	cluster, err = launcher.New("", *size)
	must(err)
	directory = filepath.Dir(cluster[0].ConfigPath)
	program := directory + "/device"
	must(os.WriteFile(program+".c", deviceSource, 0o600))
	libraries := strings.Fields(run("pkg-config", "--cflags", "--libs", "fuse3"))
	run(append([]string{"cc", "-O2", program + ".c", "-o", program}, libraries...)...)
	for _, server := range cluster {
		mount := filepath.Join(directory, server.Name)
		server.Store = mount + "/store"
		n := &node{Server: server, mount: mount, deviceMount: mount + ".device"}
		run("mkdir", n.mount, n.deviceMount)
		n.device = exec.Command(program, n.deviceMount)
		// The device must outlive a Ctrl-C, or its file system could not be unmounted.
		n.device.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		must(n.device.Start())
		nodes = append(nodes, n)
		n.format()
	}
}

func (n *node) format() {
	disk := n.deviceMount + "/disk"
	retry(func() error { _, err := os.Stat(disk); return err })
	n.loop = run("losetup", "-f", "--show", "--direct-io=on", disk)
	if *fsType == "xfs" {
		run("mkfs.xfs", "-q", "-K", n.loop)
	} else {
		run("mkfs.ext4", "-q", "-E", "nodiscard,assume_storage_prezeroed=1", n.loop)
	}
	must(n.control("latency ", *latency))
}

// control sends one of the commands that device.c lists.
func (n *node) control(words ...any) error {
	return os.WriteFile(n.deviceMount+"/control", fmt.Append(nil, words...), 0)
}

func (n *node) unmount() {
	retry(func() error { return syscall.Unmount(n.mount, 0) })
}

func start(some []*node, binary string) {
	for _, n := range some {
		run("mount", "-t", *fsType, n.loop, n.mount)
		n.Binary = binary
		must(cluster.Launch(n.Server, *config, ""))
	}
}

func awaitHealth() {
	for _, n := range nodes {
		retry(func() error {
			if !n.IsHealthy() {
				return fmt.Errorf("%s is not healthy", n.Name)
			}
			return nil
		})
	}
}

// watchRenames reports the renames in the two log directories, until the file system is unmounted.
func (n *node) watchRenames() {
	watcher, err := syscall.InotifyInit1(syscall.IN_CLOEXEC)
	must(err)
	defer syscall.Close(watcher)
	redo, _ := syscall.InotifyAddWatch(watcher, n.Store+"/jetstream", syscall.IN_MOVED_FROM)
	journal, _ := syscall.InotifyAddWatch(watcher, n.Store+"/jetstream-cluster/journal", syscall.IN_MOVED_FROM)
	counters := map[int]string{redo: "recycled-redo", journal: "recycled-journal"}
	events := make([]byte, 4096)
	for {
		length, _ := syscall.Read(watcher, events)
		if length <= syscall.SizeofInotifyEvent {
			return
		}
		count(counters[int(events[0])], strings.Count(string(events[:length]), ".spare"))
		select {
		case renamed <- true:
		default:
		}
	}
}

// writeBack starts writing some dirty pages near the ends of the files, as the kernel may at any
// time.
func (n *node) writeBack() {
	const syncFileRangeWrite, tailBytes = 2, 256 << 10
	filepath.WalkDir(n.Store, func(path string, _ fs.DirEntry, _ error) error {
		file, err := os.Open(path)
		if err != nil {
			return nil
		}
		defer file.Close()
		if info, err := file.Stat(); err == nil && info.Mode().IsRegular() && random.Intn(2) == 0 {
			offset := max(0, info.Size()-random.Int63n(tailBytes))
			syscall.SyncFileRange(int(file.Fd()), offset, random.Int63n(tailBytes/2), syncFileRangeWrite)
		}
		return nil
	})
}

// cutPower leaves the servers stopped, and their devices unmounted with only the durable data.
func cutPower(some []*node) {
	var cutting sync.WaitGroup
	for _, n := range some {
		sectorSeed := random.Int31()
		cutting.Go(func() { must(n.control("cut ", sectorSeed)) })
	}
	cutting.Wait()
	for _, n := range some {
		if n.StatusMiB("VmSize") == 0 {
			violation("exited", "%s ended before the cut", n.Name)
		}
		n.Process.Kill()
	}
	// No thread may still run when the hanging writes appear to succeed.
	time.Sleep(50 * time.Millisecond)
	for _, n := range some {
		var unflushed, inFlight, torn int
		text, _ := os.ReadFile(n.deviceMount + "/control")
		fmt.Sscan(string(text), &unflushed, &inFlight, &torn)
		count("writes-unflushed", unflushed)
		count("writes-in-flight", inFlight)
		count("writes-torn", torn)
		must(n.control("drain"))
		n.Stop(syscall.SIGKILL)
		n.unmount()
		run("blockdev", "--flushbufs", n.loop)
		must(n.control("on"))
	}
}

func (n *node) checkLog() {
	log, _ := os.ReadFile(filepath.Join(directory, n.Name+".log"))
	for _, line := range alarmingLine.FindAll(log, -1) {
		violation("alarm", "%s: %s", n.Name, line)
	}
}

// release ignores errors, because the run may have ended at any step.
func (n *node) release(keepsStore bool) {
	n.control("drain")
	n.Stop(syscall.SIGKILL)
	if keepsStore {
		exec.Command("cp", "-a", n.Store, n.mount+".store").Run()
	}
	syscall.Unmount(n.mount, syscall.MNT_DETACH)
	if n.loop != "" {
		exec.Command("losetup", "-d", n.loop).Run()
	}
	syscall.Unmount(n.deviceMount, syscall.MNT_DETACH)
	n.device.Process.Kill()
}
