package budget

import "sync"

// waitingOverhead is the charge for a request that waits for its turn, apart from its body. It has no connection to an upstream yet.
const waitingOverhead = CallOverhead / 4

// bursts bounds the requests that wait for their first turn, in case they keep arriving faster than the processors serve them.
type bursts struct {
	mu      sync.Mutex // protects waiting
	waiting ledger
}

// BeginWait charges a request of the given size while it waits for its turn. It returns ErrCrowded if the caller has too many waiting.
// Otherwise EndWait must follow, with the same size.
func (p Payer) BeginWait(size int64) error {
	if !p.TryBeginWait(size) {
		p.budget.noteFullQueue()
		return ErrCrowded
	}
	return nil
}

// TryBeginWait is BeginWait for a request that is not refused if it cannot wait.
func (p Payer) TryBeginWait(size int64) bool {
	b, budgetSize := &p.budget.bursts, p.budget.size()
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.waiting.fits(route{caller: p.caller}, waitingCharge(size), budgetSize) {
		return false
	}
	b.waiting.add(route{caller: p.caller}, waitingCharge(size))
	return true
}

// EndWait gives back the charge of BeginWait.
func (p Payer) EndWait(size int64) {
	b := &p.budget.bursts
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting.add(route{caller: p.caller}, -waitingCharge(size))
}

func waitingCharge(size int64) int64 {
	return waitingOverhead + min(size, Small) // a larger body is already charged through its Hold
}

func (b *bursts) describeCallers() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return describeCallers(b.waiting.byCaller)
}
