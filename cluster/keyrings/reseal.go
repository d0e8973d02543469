package keyrings

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// Re-encrypted values are committed in batches of at most batchSize values or batchBytes bytes. The pause after a batch, which lets other
	// writes through, is at most maxBatchPause.
	batchSize     = 64
	batchBytes    = 1 << 20
	maxBatchPause = time.Second
	// scanBudget is how many values a scan rewrites before it restarts on a current view of the state. Keeping one view for longer would keep
	// all the replaced records in memory.
	scanBudget = 1 << 14
	// scanShare keeps full scans to about a twentieth of the leader's time: after a scan that changed nothing, the next one waits scanShare
	// times as long as that scan took.
	scanShare = 20
	// scanEvery is how often all values are scanned even if nothing has changed, to find those that a lagging node encrypted with an old key.
	scanEvery = time.Minute
	// maxLogged limits how many corrupt values are logged individually. The set that remembers them is not an LRU cache, because every scan
	// visits all values and would log the evicted ones again.
	maxLogged = 1000
)

// ring is one keyring's state during a scan.
type ring struct {
	record       *raftfsm.Keyring
	keyring      *crypto.Keyring // nil if this node cannot use it
	resealing    bool            // true if a rotation is in the phase that re-encrypts values with the new key
	left         int             // how many values were found still encrypted with an old key
	damaged      []string        // descriptions of the first few values that cannot be decrypted
	damagedCount int             // how many values cannot be decrypted
}

func (r *ring) damage(where string) {
	r.damagedCount++
	if len(r.damaged) < 5 {
		r.damaged = append(r.damaged, where)
	}
}

// scan is one pass over the encrypted values in the state. It collects the Raft commands that re-encrypt them.
type scan struct {
	*term
	view    raftfsm.View
	rings   map[string]*ring // by keyring name
	regions []string         // the regions that have a data keyring
	batch   []replacement
	bytes   int
	applied int // how many of the commands sent have changed a value
	sent    int
}

// replacement is a stored value and its new ciphertext.
type replacement struct {
	value  raftfsm.SealedValue
	sealed []byte // the new ciphertext, or nil to delete a credential's copy for one region
}

func (r replacement) command() *raftfsm.Reseal {
	v := r.value
	return &raftfsm.Reseal{
		Place: v.Place, ID: v.Binding.ID, Slot: v.Slot, Old: hashOf(v.Sealed), New: r.sealed, Generation: v.Binding.Generation,
	}
}

// scanRecord remembers the last full scan of all credentials, or of all raftfsm.Secret records, to decide when the next is due.
type scanRecord struct {
	layout  layout
	started time.Time
	next    time.Time // the earliest time for the next scan
}

// isDue reports whether another full scan is needed and allowed.
func (d scanRecord) isDue(now time.Time, l layout, resealing bool) bool {
	return (resealing || l != d.layout || now.Sub(d.started) >= scanEvery) && !now.Before(d.next)
}

// recordScan returns the scanRecord for a scan that has just ended. The scan's start time is given twice: now is from Keeper.Now, and clock
// from the real clock. applied is the value that s.applied had at the start.
func (s *scan) recordScan(l layout, now, clock time.Time, applied int) scanRecord {
	if s.applied > applied { // the scan changed something, so scan again immediately
		return scanRecord{started: now}
	}
	return scanRecord{layout: l, started: now, next: now.Add(scanShare * time.Since(clock))}
}

// layout is a cheap fingerprint of the regional keyrings and the upstreams. When it changes, credentials may have to be encrypted for other
// regions or with other keys.
type layout struct {
	keyrings, upstreams int
	keyring, upstream   uint64 // the highest ModifyIndex of each kind
}

func layoutOf(view raftfsm.View) (l layout) {
	for k := range view.Keyrings() {
		if _, ok := regionOf(k.Name); ok {
			l.keyrings++
			l.keyring = max(l.keyring, k.ModifyIndex)
		}
	}
	for u := range view.Upstreams() {
		l.upstreams++
		l.upstream = max(l.upstream, u.ModifyIndex)
	}
	return l
}

// reseal re-encrypts the values that still use old keys, adds and removes the per-region copies of credentials, and drops unused keys.
// again is true if reseal should be called again without waiting.
func (t *term) reseal(ctx context.Context) (again bool, err error) {
	s, failed := t.newScan()
	settled := map[string]bool{}
	for name, r := range s.rings {
		settled[name] = t.settled(r)
	}
	if err := s.scanValues(ctx, s.view.FixedSealedValues()); err != nil {
		return false, err
	}
	if s.isResealingData() {
		if err := s.scanValues(ctx, s.view.SealedServerSessions()); err != nil {
			return false, err
		}
	}
	secrets, err := s.scanSecrets(ctx)
	if err != nil {
		return false, err
	}
	credentials, err := s.scanCredentials(ctx)
	if err != nil {
		return false, err
	}
	errs := []error{failed}
	for name, r := range s.rings {
		if _, data := regionOf(name); (data && !credentials) || (name == raftfsm.KeyringControl && !secrets) {
			continue
		}
		errs = append(errs, t.finish(ctx, s.view, r, settled[name]))
	}
	return s.applied > 0, errors.Join(errs...)
}

func (t *term) newScan() (*scan, error) {
	s := &scan{term: t, view: t.Store.Read(), rings: map[string]*ring{}}
	s.regions = dataRegions(s.view)
	var failed []error
	for record := range s.view.Keyrings() {
		r := &ring{record: record, resealing: len(record.Keys) > 1 && newestKey(record).ID == record.Primary}
		var err error
		r.keyring, err = t.completeKeyring(record)
		if err != nil {
			failed = append(failed, err)
		}
		s.rings[record.Name] = r
	}
	return s, errors.Join(failed...)
}

// scanValues re-encrypts those of the values that use an old key.
func (s *scan) scanValues(ctx context.Context, values iter.Seq[raftfsm.SealedValue]) error {
	for v := range values {
		r := s.rings[v.Keyring]
		if r == nil || r.keyring == nil || !s.checkStale(r, v) {
			continue
		}
		open := func() (crypto.Secret, error) { return r.keyring.Open(v.Sealed, v.Binding) }
		if err := s.resealValue(ctx, r, v, open); err != nil {
			return err
		}
	}
	return s.flush(ctx)
}

// isResealingData reports whether the keyring of any region is in the phase of a rotation that re-encrypts values.
func (s *scan) isResealingData() bool {
	for name, r := range s.rings {
		if _, isData := regionOf(name); isData && r.resealing {
			return true
		}
	}
	return false
}

// scanCredentials re-encrypts the credentials that need it, if a scan is due. all is true if it examined every credential.
func (s *scan) scanCredentials(ctx context.Context) (all bool, err error) {
	now := s.Now()
	l := layoutOf(s.view)
	if !s.credentialScan.isDue(now, l, s.isResealingData()) {
		return false, nil
	}
	clock, before := time.Now(), s.applied
	var u *raftfsm.Upstream
	var want []string
	for c := range s.view.Credentials() {
		if len(c.Sealed) == 0 {
			continue
		}
		if u == nil || u.Name != c.Upstream {
			want = nil
			if u, _ = s.view.Upstream(c.Upstream); u != nil {
				want = allowedRegions(s.regions, u.Regions)
			}
		}
		if err := s.updateCopies(ctx, c, want); err != nil {
			return false, err
		}
		if s.sent >= scanBudget {
			return false, s.flush(ctx)
		}
		if ctx.Err() != nil {
			return false, context.Cause(ctx)
		}
	}
	if err := s.flush(ctx); err != nil {
		return false, err
	}
	s.credentialScan = s.recordScan(l, now, clock, before)
	return true, nil
}

// updateCopies gives a credential one copy, encrypted with the current key, for each region in want, and removes the copies for other
// regions. It removes copies only once all wanted ones exist, so that a mistake in a list of regions cannot lose a secret.
func (s *scan) updateCopies(ctx context.Context, c *raftfsm.Credential, want []string) error {
	complete := len(want) > 0
	for _, region := range want {
		r, v := s.rings[raftfsm.KeyringData(region)], c.SealedCopy(region)
		if r.keyring == nil || (len(v.Sealed) > 0 && !s.checkStale(r, v)) {
			complete = complete && len(v.Sealed) > 0
			continue
		}
		complete = false
		if err := s.resealValue(ctx, r, v, s.opener(c, v)); err != nil {
			return err
		}
	}
	if complete && len(c.Sealed) == len(want) {
		return nil
	}
	for region := range c.Sealed {
		if slices.Contains(want, region) {
			continue
		}
		if err := s.handleSurplusCopy(ctx, c, region, complete); err != nil {
			return err
		}
	}
	return nil
}

// handleSurplusCopy deals with a credential's copy for a region that should no longer have one. It deletes the copy if remove is true, and
// otherwise keeps it encrypted with the current key.
func (s *scan) handleSurplusCopy(ctx context.Context, c *raftfsm.Credential, region string, remove bool) error {
	r, v := s.rings[raftfsm.KeyringData(region)], c.SealedCopy(region)
	stale := r != nil && r.keyring != nil && s.checkStale(r, v)
	switch {
	case remove:
		return s.enqueue(ctx, v, nil)
	case stale:
		return s.resealValue(ctx, r, v, s.opener(c, v))
	}
	return nil
}

// opener returns a function that decrypts a credential from any of its regional copies, so that a corrupt copy can be rebuilt from another.
func (s *scan) opener(c *raftfsm.Credential, v raftfsm.SealedValue) func() (crypto.Secret, error) {
	return func() (crypto.Secret, error) { return s.Held.openCopy(v.Slot, c.Sealed, v.Binding) }
}

// checkStale reports whether a value must be encrypted again because its key is old or unknown. It counts the values with old keys in
// r.left.
func (s *scan) checkStale(r *ring, v raftfsm.SealedValue) bool {
	id, err := crypto.SealedKeyID(v.Sealed)
	if err != nil || !hasKey(r.record, id) {
		return true
	}
	if !r.resealing || id == r.record.Primary {
		return false
	}
	r.left++
	return true
}

// resealValue queues a value's re-encryption under its keyring's primary key.
func (s *scan) resealValue(ctx context.Context, r *ring, v raftfsm.SealedValue, open func() (crypto.Secret, error)) error {
	secret, err := open()
	if err != nil {
		s.reportDamaged(v, err)
		return nil
	}
	sealed, err := r.keyring.Seal(secret, v.Binding)
	if err != nil {
		return err
	}
	return s.enqueue(ctx, v, sealed)
}

// reportDamaged counts a value that cannot be re-encrypted, and logs it the first time.
func (s *scan) reportDamaged(v raftfsm.SealedValue, err error) {
	if r := s.rings[v.Keyring]; r != nil {
		r.damage(v.String())
	}
	key := fmt.Sprint(v.Keyring, " ", v, " ", v.Binding.Generation)
	if _, told := s.logged[key]; told || len(s.logged) >= maxLogged {
		return
	}
	s.logged[key] = struct{}{}
	s.Log.Error("a stored secret cannot be re-encrypted: replace it or delete it", "value", v.String(), "keyring", v.Keyring, "error", err)
}

// enqueue adds a replacement to the batch, and commits the batch when it is full.
func (s *scan) enqueue(ctx context.Context, v raftfsm.SealedValue, sealed []byte) error {
	s.batch = append(s.batch, replacement{v, sealed})
	s.bytes = s.bytes + len(sealed)
	s.sent += 1
	if len(s.batch) < batchSize && s.bytes < batchBytes {
		return nil
	}
	return s.flush(ctx)
}

// hashOf returns the hash by which a Reseal command identifies the value that it replaces. Zero means that there is no value.
func hashOf(sealed []byte) [32]byte {
	if len(sealed) == 0 {
		return [32]byte{}
	}
	return sha256.Sum256(sealed)
}

// flush commits the batch. It sends the commands concurrently, so that Raft can combine them into few disk writes. It then pauses for as
// long as the commit took, to let other writes through. A value that changed meanwhile is left to the next scan.
func (s *scan) flush(ctx context.Context) error {
	if len(s.batch) == 0 {
		return nil
	}
	clock := time.Now()
	batch := s.batch
	outcomes := make([]raftfsm.Result, len(s.batch))
	failures := make([]error, len(s.batch))
	s.batch, s.bytes = nil, 0
	var committing task.WaitGroup
	for i, r := range batch {
		committing.Go(func() { outcomes[i], failures[i] = s.Store.Apply(ctx, r.command()) })
	}
	committing.Wait()
	var failed error
	for i, err := range failures {
		switch {
		case err == nil:
			s.applied++
		case errors.Is(err, raftfsm.ErrConflict), errors.Is(err, raftfsm.ErrNotFound): // a refresh or a deletion came first
		case outcomes[i].Err != nil: // the state machine rejects this value, but may accept the others
			s.reportDamaged(batch[i].value, err)
		default:
			failed = err
		}
	}
	if failed != nil {
		return fmt.Errorf("re-encrypt stored secrets: %w", failed)
	}
	return retry.Sleep(ctx, min(time.Since(clock), maxBatchPause))
}
