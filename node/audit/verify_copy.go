package audit

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"time"
)

// copyCheck is the state of Verify for a voter's Copy, which may lack parts of the log without anybody having tampered with it. An intruder
// can make any log pass for a copy by adding copyFile. So every such part fails the verification, except for a beginning that is older than
// the retention that the auditor names: see Verified.CheckCopiedSince.
type copyCheck struct {
	node         string
	withheld     int // the number of records without their content
	lastWithheld time.Time
}

// readCopyCheck returns nil if dir is not a Copy.
func readCopyCheck(dir string) (*copyCheck, error) {
	text, err := readCopyFile(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return &copyCheck{node: text.Node}, nil
}

// findGapInCopy starts a gap if a record that does not follow from the previous one has a reason that a copy can have.
func (c *checker) findGapInCopy(line []byte, r Record, file string, number int) {
	if c.verified.Records == 0 && !isFirstRecord(line, c.verified.Node) {
		c.beginCopyAt(line, r)
	} else if number == 1 && !lacksContent(line) && !c.followsGap {
		c.addGap(fmt.Errorf("the copy lacks records before %s", file))
	}
	if lacksContent(line) {
		c.copied.withheld++
		c.copied.lastWithheld = r.Time
		c.followsGap = true
	}
}

// beginCopyAt handles a copy whose first record is not the first that the node wrote. The copy has no start file, because the voter's
// retention differs from the node's.
func (c *checker) beginCopyAt(line []byte, first Record) {
	record, chain, _ := unlink(line)
	c.reachesHead = c.reported.Head == c.reported.Start
	c.reachesStart = true
	if c.reported.Start.next(record) == chain {
		c.at = c.reported.Start
		delete(c.past, c.at)
		return
	}
	c.followsGap = true
	c.verified.CopiedSince = first.Time
	maps.DeleteFunc(c.past, func(_ Chain, reported time.Time) bool { return MayBeDeleted(reported, first.Time) })
}

// checkCopy reports the records whose content was withheld.
func (c *checker) checkCopy() {
	if c.copied != nil && c.copied.withheld > 0 {
		c.addUnchecked("this copy lacks the content of %d records, which stays in its server's regions, so it proves nothing up to %s: "+
			"verify the copy of a voter in the region of node %s",
			c.copied.withheld, c.copied.lastWithheld.UTC().Format(time.DateTime), c.copied.node)
	}
}

// CheckCopiedSince returns an error if the log is a copy that lacks records younger than retention, or than MinRetention. If
// retention is 0, no later beginning is accepted.
func (v *Verified) CheckCopiedSince(now time.Time, retention time.Duration) error {
	if v.CopiedSince.IsZero() {
		return nil
	}
	if retention == 0 {
		return fmt.Errorf("%w: the copy lacks the records before %s: if they have expired, pass the voter's retention as --retention",
			errUnchecked, v.CopiedSince.UTC().Format(time.DateTime))
	}
	retention = max(retention, MinRetention)
	if now.Sub(v.CopiedSince) >= retention {
		return nil
	}
	return fmt.Errorf("%w: the copy lacks the records before %s, which are not %g hours old",
		errUnchecked, v.CopiedSince.UTC().Format(time.DateTime), retention.Hours())
}
