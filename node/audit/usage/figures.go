package usage

import (
	"math"
	"slices"
	"time"
)

// Figures counts the calls of one name or one interval. It is stored and sent between nodes.
type Figures struct {
	Allowed uint64 `json:"a,omitempty"`
	Denied  uint64 `json:"d,omitempty"`
	Asked   uint64 `json:"q,omitempty"` // requests for approval; an approved call also counts as allowed
	Failed  uint64 `json:"f,omitempty"` // allowed calls that failed
	// Latency is a sparse histogram of the durations of allowed calls. Each element is a bin and its count, sorted by bin.
	Latency [][2]uint32 `json:"l,omitempty"`
}

// Bin i ends at 100 µs * 2^(i/3), so the middle of a bin is within 13% of its durations. The last bin also takes all longer calls.
const firstBinMicros, binsPerDoubling, lastBin = 100, 3, 72

// Calls returns the number of calls that were allowed or denied.
func (f *Figures) Calls() uint64 { return f.Allowed + f.Denied }

func (f *Figures) isEmpty() bool { return f.Calls()+f.Asked+f.Failed == 0 }

func (f *Figures) addDuration(micros uint64) {
	f.addToBin(0, min(lastBin, uint32(math.Ceil(binsPerDoubling*math.Log2(max(1, float64(micros)/firstBinMicros))))), 1)
}

// addToBin searches for a bin from the index i on, and returns its index.
func (f *Figures) addToBin(i int, bin, count uint32) int {
	for i < len(f.Latency) && f.Latency[i][0] < bin {
		i++
	}
	if i == len(f.Latency) || f.Latency[i][0] != bin {
		f.Latency = slices.Insert(f.Latency, i, [2]uint32{bin, 0})
	}
	f.Latency[i][1] += min(count, math.MaxUint32-f.Latency[i][1])
	return i
}

// Add adds other to f.
func (f *Figures) Add(other *Figures) {
	f.Allowed += other.Allowed
	f.Denied += other.Denied
	f.Asked += other.Asked
	f.Failed += other.Failed
	i := 0
	for _, bin := range other.Latency {
		i = f.addToBin(i, min(bin[0], lastBin), bin[1])
	}
}

// Quantile estimates a quantile of the durations. It returns 0 if there are none.
func (f *Figures) Quantile(q float64) time.Duration {
	var total, seen float64
	for _, bin := range f.Latency {
		total += float64(bin[1])
	}
	for _, bin := range f.Latency {
		if seen += float64(bin[1]); seen >= q*total {
			return time.Duration(firstBinMicros*math.Exp2((float64(bin[0])-.5)/binsPerDoubling)) * time.Microsecond
		}
	}
	return 0
}
