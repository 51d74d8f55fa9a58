// One trial of ringpop-go's hash ring, configured as Temporal uses it. `src/ours.rs` is the same trial for bruit.
package main

import (
	"flag"
	"fmt"
	"runtime"

	"github.com/dgryski/go-farm"
	"github.com/temporalio/ringpop-go/hashring"
	"github.com/temporalio/ringpop-go/membership"
	"golang.org/x/sys/unix"
)

// The number of virtual nodes per member.
const points = 100

// A member that consists of only an address.
type node string

func (n node) GetAddress() string          { return string(n) }
func (n node) Identity() string            { return string(n) }
func (n node) Label(string) (string, bool) { return "", false }

func main() {
		nodes := flag.Int("nodes", 0, "number of nodes in the ring")
		count := flag.Int("keys", 0, "number of keys to look up")
	trial := flag.Int("trials", 0, "number of this trial")
	flag.Parse()
		// The clock measures this thread only. Garbage collection runs on other threads and is not counted.
	runtime.LockOSThread()

	members := make([]membership.Member, *nodes+1)
	for i := range members {
		members[i] = node(fmt.Sprintf("10.%d.%d.%d:7000", *trial, i/256, i%256))
	}
	keys := make([]string, *count)
	for i := range keys {
		keys[i] = fmt.Sprintf("user-%d", i)
	}

	ring := hashring.New(farm.Fingerprint32, points)
	built := timed(func() { ring.AddMembers(members[:*nodes]...) })
	owners := make([]string, len(keys))
	lookup := timed(func() {
		for i, key := range keys {
			owners[i], _ = ring.Lookup(key)
		}
	})
	three := timed(func() {
		for _, key := range keys {
			ring.LookupN(key, 3)
		}
	})
	added := timed(func() { ring.AddMembers(members[*nodes]) })

	load, fullest, moved := map[string]int{}, 0, 0
	for i, key := range keys {
		load[owners[i]]++
		fullest = max(fullest, load[owners[i]])
		if owner, _ := ring.Lookup(key); owner != owners[i] {
			moved++
		}
	}
	all := float64(len(keys))
	fmt.Printf("[%g, %g, %g, %g, %g, %g]\n", lookup/all, three/all, float64(fullest)/all*float64(*nodes),
		float64(moved)/all*100, added/1e6, built/1e6)
}

// timed returns the CPU time that this thread spends in work, in nanoseconds.
func timed(work func()) float64 {
		// Collect first, so that the work does not have to assist in collecting earlier garbage.
	runtime.GC()
	begun := now()
	work()
	return float64(now() - begun)
}

func now() int64 {
	var time unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &time); err != nil {
		panic(err)
	}
	return time.Nano()
}
