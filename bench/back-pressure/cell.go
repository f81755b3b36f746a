// Parses the cells of the grid.

package main

import (
	_ "embed"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

//go:embed cells.txt
var grid string

// A cell is one situation. Rates are in bytes per second.
type cell struct {
	name, limit, spread, link string
	source                    string
	rate                      float64 // 0 is a burst.
	bytes, pauseSeconds       float64
	size, publishers          int
	reads                     []float64
	company                   []string
}

const (
	megabyte  = 1e6
	unlimited = 1e12
)

func gridLines() (lines []string) {
	for line := range strings.Lines(grid) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			lines = append(lines, line)
		}
	}
	return lines
}

func parseCell(line string) cell {
	c := cell{name: line, size: 1000, publishers: 1, reads: []float64{unlimited}}
	number := func(text string) float64 { return must(strconv.ParseFloat(text, 64)) }
	for _, setting := range strings.Fields(line) {
		switch key, value, _ := strings.Cut(setting, "="); key {
		case "limit":
			c.limit = value
		case "spread":
			c.spread = value
		case "link":
			c.link = value
		case "source":
			c.source = value
		case "rate":
			c.rate = number(value) * megabyte
		case "mb":
			c.bytes = number(value) * megabyte
		case "pause":
			c.pauseSeconds = number(value)
		case "size":
			c.size = int(number(value))
		case "publishers":
			c.publishers = int(number(value))
		case "with":
			c.company = strings.Split(value, ",")
		case "read":
			c.reads = nil
			for _, rate := range strings.Split(value, ",") {
				c.reads = append(c.reads, number(rate)*megabyte)
			}
		default:
			panic(fmt.Sprintf("unknown setting %q in the cell %q", key, line))
		}
	}
	return c
}

func (c cell) has(company string) bool { return slices.Contains(c.company, company) }

// mustPace reports whether the receivers are alone or equally slow, and keep reading.
func (c cell) mustPace() bool {
	isShared := c.has("tap") || c.has("stream") || c.has("progress")
	return !isShared && c.pauseSeconds == 0 && slices.Min(c.reads) > 0 && slices.Min(c.reads) == slices.Max(c.reads)
}

// isHopeless reports whether a subscriber is frozen, or reads at most a tenth of a feed.
func (c cell) isHopeless() bool {
	return c.rate > 0 && c.link == "" && slices.Min(c.reads) <= c.rate/10
}
