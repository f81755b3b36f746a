// Starts the servers and reads their memory.
package main

import "midge/bench/launcher"

type server = launcher.Server

var servers launcher.Cluster

func startServers() {
	launcher.MaxStopTime = phaseLimit
	servers = must(launcher.New(binary, replicas))
	for _, s := range servers {
		check(servers.Launch(s, "limits { default_max_consumers: 1000000 }", ""))
	}
	awaitHealth()
}

func awaitHealth() {
	for _, s := range servers {
		until(s.Name+" is healthy", s.IsHealthy)
	}
}

// residentMiB is the memory of the largest server.
func residentMiB() (largest int) {
	for _, s := range servers {
		largest = max(largest, s.StatusMiB("VmRSS"))
	}
	return largest
}

// peakMiB is the most memory that any server has had.
func peakMiB() (largest int) {
	for _, s := range servers {
		largest = max(largest, s.PeakMiB())
	}
	return largest
}
