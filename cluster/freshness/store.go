package freshness

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/durable"
	"github.com/sallyport-gateway/sallyport/internal/format"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// FileName is the file of a Store in the data directory. It exists only while onStale lets nodes serve without a leader, and for some time
// afterwards.
const FileName = "freshness.json"

const (
	storeFormat  = 1
	saveInterval = 2 * time.Second
)

// contents is the format of the file.
type contents struct {
	Format int         `json:"format"`
	Proof  storedProof `json:"proof,omitzero"`
	// Allowance is the longest time for which the onStale settings let a node serve without a leader. If that time was shortened, Earlier is
	// its old value, which a node that missed the change may still use until EarlierUntil (Unix milliseconds).
	Allowance    time.Duration `json:"allowanceNanos,omitempty"`
	Earlier      time.Duration `json:"earlierNanos,omitempty"`
	EarlierUntil int64         `json:"earlierUntil,omitempty"`
}

// storedProof records the last time that the leader confirmed this node's state: how long ago that was, and the readings of the wall clock
// and the boot clock when the record was written.
type storedProof struct {
	Age    time.Duration `json:"ageNanos"`
	Wall   int64         `json:"wallMillis"`
	Boot   time.Duration `json:"bootNanos"`
	BootID string        `json:"bootID,omitempty"`
	// Index is a committed log index. The state at that index includes all writes that the leader had confirmed, and every revocation that
	// this node has applied.
	Index uint64 `json:"index"`
}

// ageAt returns how long ago the leader confirmed the state, given the current clock readings. ok is false if the wall clock has been set
// back.
func (p storedProof) ageAt(wall time.Time, boot time.Duration, bootID string) (age time.Duration, ok bool) {
	var atLeast time.Duration // stays 0 after a reboot or on another machine, where boot clock readings are not comparable
	if bootID == p.BootID {
		atLeast = max(boot-p.Boot, 0)
	}
	elapsed := wall.Sub(time.UnixMilli(p.Wall))
	age = p.Age + max(elapsed, atLeast)
	return age, elapsed >= atLeast-maxClockStep && p.Age >= 0 && age >= p.Age
}

// StoreConfig holds the dependencies of a Store.
type StoreConfig struct {
	Path    string
	Tracker *Tracker
	// Applied returns the log index of the local state. Allowance returns the longest time for which that state's onStale settings let a node
	// serve without a leader.
	Applied   func() uint64
	Allowance func() time.Duration
	Logger    *slog.Logger
}

// Store saves on disk when the leader last confirmed this node's state. A node that restarts during a partition can then keep serving for
// the rest of the time that onStale allows. Without an onStale setting, nothing is saved.
type Store struct {
	cfg    StoreConfig
	bootID string

	committed atomic.Uint64 // the highest index passed to BeforeApply
	hasProof  atomic.Bool   // true if the file holds a storedProof, or is about to

	saving  sync.Mutex // serializes save, and protects the following
	written contents
	failing bool

	current atomic.Pointer[contents] // the latest contents for the file, even if writing them has failed
	learned atomic.Pointer[EarlierAllowance]
}

// OpenStore reads the file that the node wrote before it restarted. A corrupt file is ignored, and the node then serves nothing until it
// reaches the leader.
func OpenStore(cfg StoreConfig) (*Store, error) {
	s := &Store{cfg: cfg, bootID: readBootID()}
	data, err := os.ReadFile(cfg.Path)
	if err == nil {
		s.written, err = parseContents(cfg.Path, data)
	}
	switch {
	case errors.Is(err, format.ErrVersion):
		return nil, err
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		cfg.Logger.Warn("cannot read the stored freshness proof: the node serves nothing until it reaches the leader", "error", err)
	}
	s.current.Store(new(s.written))
	s.hasProof.Store(s.written.Proof.Index != 0)
	return s, nil
}

func parseContents(path string, data []byte) (c contents, err error) {
	err = json.Unmarshal(data, &c) // decodes Format even if other fields have unexpected types
	if c.Format > storeFormat {
		return contents{}, format.Check(path, c.Format, storeFormat)
	}
	if err != nil || c.Format != storeFormat {
		return contents{}, fmt.Errorf("%s is corrupt", path)
	}
	return c, nil
}

// readBootID returns a value that changes when the machine restarts, or "" on systems other than Linux.
func readBootID() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return string(id)
}

// Resume restores the Tracker's last successful check from the file, unless that check is older than onStale allows. It first calls replay,
// which must bring the state up to the given committed index. Call Resume once, before Run.
func (s *Store) Resume(replay func(index uint64) error) {
	stored, f := s.current.Load(), s.cfg.Tracker
	if stored.Proof.Index == 0 {
		return
	}
	boot, wall := f.boot(), f.wall()
	age, ok := stored.Proof.ageAt(wall, boot, s.bootID)
	if !ok {
		s.cfg.Logger.Warn("the clock was set back, which ends the onStale allowance: the node serves nothing until it reaches the leader")
		return
	}
	if age > stored.Allowance {
		return
	}
	if err := replay(stored.Proof.Index); err != nil {
		s.cfg.Logger.Warn("cannot rebuild the state from the log: the node serves nothing until it reaches the leader", "error", err)
		return
	}
	f.last.Store(&check{boot: boot - age, wall: wall.Add(-age), epoch: f.epoch.Load(), resumed: true})
}

// BeforeApply must be called before the log is applied up to index. If the entries revoke anything, it first stores the index: the node is
// about to confirm the revocation, so a restart must not return to an earlier state.
func (s *Store) BeforeApply(index uint64, revokes func() bool) {
	s.committed.Store(index)
	if s.hasProof.Load() && revokes() {
		s.save()
	}
}

// Run keeps the file up to date until ctx ends. It also writes while the node is stale, so that the next start notices a clock that was set
// back.
func (s *Store) Run(ctx context.Context) {
	for range retry.Poll(ctx, saveInterval) {
		s.save()
	}
}

// Invalidate makes the state count as stale forever. It updates the file at once, because a node that has failed exits without a shutdown.
func (s *Store) Invalidate() {
	s.cfg.Tracker.Invalidate()
	if s.hasProof.Load() {
		s.save()
	}
}

// LongestAllowance returns the longest time for which any node may keep serving without a leader. A recently shortened onStale setting
// still counts with its old value, because a node that is cut off has not learned of the change.
func (s *Store) LongestAllowance() time.Duration {
	c := s.current.Load()
	return max(s.cfg.Allowance(), c.Allowance, c.Earlier, s.learnedEarlier().Length)
}

// EarlierAllowance is an allowance that has been shortened. A node that missed the change may use it until Until (Unix milliseconds).
type EarlierAllowance struct {
	Length time.Duration `cbor:"1,keyasint"`
	Until  int64         `cbor:"2,keyasint"`
}

// Earlier returns the shortened allowance that still counts, or zero.
func (s *Store) Earlier() EarlierAllowance {
	c := s.current.Load()
	return EarlierAllowance{Length: c.Earlier, Until: c.EarlierUntil}
}

// LearnEarlier adopts the leader's result of Earlier. The state does not show such an allowance to a node that has joined since, or was
// down while it was in force. LearnEarlier never waits for the disk.
func (s *Store) LearnEarlier(earlier EarlierAllowance) {
	if earlier.Length > 0 {
		s.learned.Store(&earlier)
	}
}

// learnedEarlier returns the last value given to LearnEarlier, or zero once that has run out.
func (s *Store) learnedEarlier() EarlierAllowance {
	if earlier := s.learned.Load(); earlier != nil && s.cfg.Tracker.wall().UnixMilli() <= earlier.Until {
		return *earlier
	}
	return EarlierAllowance{}
}

func (s *Store) save() {
	s.saving.Lock()
	defer s.saving.Unlock()
	next := s.describe()
	s.current.Store(&next)
	if next == s.written {
		return
	}
	err := s.write(next)
	if err != nil { // the old file may lack a revocation, so it must not stay
		next, err = contents{}, errors.Join(err, s.write(contents{}))
		if !s.failing {
			s.cfg.Logger.Warn("cannot store the freshness proof: a restart would end the onStale allowance", "error", err)
		}
	}
	s.written, s.failing = next, err != nil
	s.hasProof.Store(next.Proof.Index != 0)
}

// describe returns what the file should hold now.
func (s *Store) describe() contents {
	f, next := s.cfg.Tracker, *s.current.Load()
	proof := f.last.Load()
	age, ok := f.ageOf(proof)
	boot, wall := f.boot(), f.wall()
	next.Proof = storedProof{}
	if wall.UnixMilli() > next.EarlierUntil {
		next.Earlier, next.EarlierUntil = 0, 0
	}
	if !ok {
		f.last.CompareAndSwap(proof, nil) // forget the check, so that correcting the clock does not make it valid again
		return next                       // the state may be incomplete, so do not read its onStale settings
	}
	learned := s.learnedEarlier()
	next.Earlier = max(next.Earlier, learned.Length)
	next.EarlierUntil = max(next.EarlierUntil, learned.Until)
	allowance := s.cfg.Allowance()
	if allowance < next.Allowance {
		next.Earlier = max(next.Earlier, next.Allowance)
		next.EarlierUntil = max(next.EarlierUntil, wall.Add(next.Allowance).UnixMilli())
	}
	next.Allowance = allowance
	if age < allowance {
		s.hasProof.Store(true) // set before the index is read: a concurrent BeforeApply is then included here, or saves again
		next.Proof = storedProof{
			Age: age, Wall: wall.UnixMilli(), Boot: boot, BootID: s.bootID, Index: max(s.cfg.Applied(), s.committed.Load()),
		}
	}
	next.Format = storeFormat
	if next == (contents{Format: storeFormat}) {
		return contents{}
	}
	return next
}

// write replaces the file, or removes it if c is empty.
func (s *Store) write(c contents) error {
	if c == (contents{}) {
		return Forget(s.cfg.Path)
	}
	data, err := json.Marshal(c)
	if err != nil {
		return err
	}
	return durable.WriteFile(s.cfg.Path, append(data, '\n'))
}

// Forget removes the file of a Store, so that a stopped node serves nothing after its next start until it reaches the leader.
func Forget(path string) error {
	if err := os.Remove(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return fmt.Errorf("remove the stored freshness proof: %w", err)
	}
	return durable.SyncDir(filepath.Dir(path))
}
