package audit

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
)

// Verified is the result of verifying one node's audit log.
type Verified struct {
	Node    string `json:"node"`
	Records int    `json:"records"`
	// Proven is the number of records up to the last one whose hash the cluster stores, and Until is the time of that record. The removal of
	// later records cannot be detected.
	Proven int       `json:"proven"`
	Until  time.Time `json:"until,omitzero"`
	// CopiedSince is set for a voter's copy that begins later than the node's log. It is the time of the copy's first record.
	CopiedSince time.Time `json:"copiedSince,omitzero"`
	// IsBehind is set for a voter's copy that ends before the last record that the node has reported.
	IsBehind bool `json:"behind,omitempty"`
	// Cut is the number of lines that crashes truncated. They never counted as records.
	Cut int `json:"cut,omitempty"`
	// YoungestDeletion is the deletion that took the youngest records, which shows the shortest retention that the node has applied.
	YoungestDeletion auditrecord.Deletion `json:"youngestDeletion,omitzero"`
	// UncleanStops lists the times in which records of calls may be missing although the log is as it was written.
	UncleanStops []UncleanStop `json:"uncleanStops,omitempty"`
	// Breaks says where the log is not as it was written. Proven then leaves out the records before a break in the chain.
	Breaks []string `json:"breaks,omitempty"`
	// Unchecked says what could not be checked, because of a read error or because a voter's copy lacks it. Proven leaves out the records up
	// to the first one after such a gap.
	Unchecked []string `json:"unchecked,omitempty"`
}

// UncleanStop says that a node was killed or lost power between two times. MissingSince is zero if the log had no record yet.
type UncleanStop struct {
	MissingSince time.Time `json:"missingSince,omitzero"`
	Restarted    time.Time `json:"restarted"`
}

// maxBreaksPerFile keeps the report of a garbled file short. The limit is for each file, so that one file cannot hide another's breaks.
const maxBreaksPerFile = 20

// ErrTampered means that an audit log was modified after it was written.
var ErrTampered = errors.New("the audit log is not as it was written")

var errUnchecked = errors.New("part of the audit log could not be checked")

// Known holds the hashes that the cluster stores for one node's audit log.
type Known struct {
	Head Chain // the hash of the last reported record
	// Start is the hash that precedes the first record. It is zero unless retention has deleted records.
	Start Chain
	// Past maps the hashes that the node reported earlier to the times of those reports.
	Past map[Chain]time.Time
	// Deleted holds the earlier hashes whose records the node claims to have deleted.
	Deleted          map[Chain]time.Time
	YoungestDeletion auditrecord.Deletion
}

// MayBeDeleted reports whether the record whose hash was reported at a time is gone, if the node keeps only the records since start.
func MayBeDeleted(reported, start time.Time) bool { return reported.Before(start.Add(reportSlack)) }

// Verify checks a copy of a node's audit log against the hashes that known returns for that node. known returns false for a node that has
// reported none. An error that wraps ErrTampered says where the log differs. Verify goes on after a break or a read error, so that an
// old fault does not hide a later one.
func Verify(dir string, known func(node string) (Known, bool)) (v Verified, err error) {
	segments, err := auditIn(dir)
	if err != nil {
		return v, err
	}
	c := checker{verified: &v, dir: dir, known: known}
	c.copied, err = readCopyCheck(dir)
	if err != nil {
		return v, err
	}
	for _, s := range segments {
		if err := c.segment(s); err != nil {
			return v, errors.Join(v.err(), err)
		}
	}
	if v.Records == 0 {
		if len(v.Unchecked) > 0 {
			return v, v.err()
		}
		if err := c.withoutRecords(); err != nil {
			return v, errors.Join(v.err(), err)
		}
	}
	v.YoungestDeletion = c.reported.YoungestDeletion
	if problem := deletionProblem(v.YoungestDeletion, v.Node, MinRetention); problem != "" {
		c.addBreak("%s", problem)
	}
	switch {
	case c.reachesHead:
	case c.copied != nil:
		v.IsBehind = true
		c.addGap(fmt.Errorf("the copy ends before the last record that node %s reported to the cluster", v.Node))
	case c.hasGapBefore(len(c.pastFound)):
		c.addUnchecked("the last record that node %s reported to the cluster is not in the part that could be read", v.Node)
	default:
		c.addBreak("the last record that node %s reported to the cluster is missing: the log was truncated, "+
			"or this copy was made before that report", v.Node)
	}
	if !c.reachesStart && (!c.hasEarlyGap || c.reported.Start == Chain{}) {
		c.addBreak("the beginning is missing")
	}
	c.checkPast()
	c.checkCopy()
	return v, v.err()
}

func (v *Verified) err() error {
	return errors.Join(listError(ErrTampered, v.Breaks), listError(errUnchecked, v.Unchecked))
}

func listError(kind error, findings []string) error {
	switch len(findings) {
	case 0:
		return nil
	case 1:
		return fmt.Errorf("%w: %s", kind, findings[0])
	}
	return fmt.Errorf("%w:\n  %s", kind, strings.Join(findings, "\n  "))
}

// auditIn lists the log files in dir, or explains why there are none. Even a log without records has one file.
func auditIn(dir string) ([]segment, error) {
	segments, err := segmentsIn(dir)
	if err != nil || len(segments) > 0 {
		return segments, err
	}
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("read the audit directory: %w", err)
	}
	if copied, err := readCopyFile(dir); err == nil {
		return nil, fmt.Errorf("%s has no records: node %s has written none, or they have expired or are not copied yet", dir, copied.Node)
	}
	start, err := readStart(dir)
	switch {
	case err != nil && !IsCorrupt(err):
		return nil, err
	case err != nil || start.Chain != "":
		return nil, fmt.Errorf("%w: all segments (*%s) are missing in %s", ErrTampered, segmentSuffix, dir)
	case len(files) == 0:
		return nil, fmt.Errorf("%s is empty: even a node that has recorded nothing has an audit segment (*%s)", dir, segmentSuffix)
	}
	return nil, fmt.Errorf(`%s is not an audit log: it has no segments (*%s); pass the folder "audit" of a node's data directory, `+
		`or "audit-copies/NODE" of a voter's`, dir, segmentSuffix)
}

type checker struct {
	verified     *Verified
	dir          string
	known        func(string) (Known, bool)
	at           Chain
	reported     Known
	past         map[Chain]time.Time // hashes that the node reported earlier and that have not been found in the log yet
	reachesHead  bool                // the log contains the last hash that the node reported
	reachesStart bool                // the log starts at or before the reported start
	pastFound    []time.Time         // when the node reported the earlier hashes that have been found
	unbroken     int                 // the records since the last break in the chain
	breaksInFile int
	copied       *copyCheck // nil unless the folder is a voter's Copy

	// A gap is a part of the log that could not be read. A reported hash that may lie in a gap is not missing.
	gaps        []int // the length of pastFound at each gap before the head
	hasEarlyGap bool  // a gap precedes all found hashes of Known.Past, so it may hold the start
	reachesPast bool  // a hash of Known.Past has been found
	followsGap  bool  // the hash that precedes the next record is unknown
}

func (c *checker) addBreak(format string, args ...any) {
	c.verified.Breaks = append(c.verified.Breaks, fmt.Sprintf(format, args...))
}

func (c *checker) addUnchecked(format string, args ...any) {
	c.verified.Unchecked = append(c.verified.Unchecked, fmt.Sprintf(format, args...))
}

// addGap reports a read error, which says nothing about the records.
func (c *checker) addGap(err error) {
	c.addUnchecked("%v", err)
	c.followsGap = true
	if !c.reachesHead {
		c.gaps = append(c.gaps, len(c.pastFound))
		c.hasEarlyGap = c.hasEarlyGap || !c.reachesPast
	}
}

// hasGapBefore reports whether a gap lies between pastFound[i] and its predecessor. len(pastFound) stands for the head.
func (c *checker) hasGapBefore(i int) bool { return slices.Contains(c.gaps, i) }

// checkPast adds one break for each series of reported hashes that the log lacks.
func (c *checker) checkPast() {
	missing := slices.SortedFunc(maps.Values(c.past), time.Time.Compare)
	for len(missing) > 0 {
		count, next := len(missing), len(c.pastFound)
		if i := slices.IndexFunc(c.pastFound, missing[0].Before); i >= 0 {
			next = i
			count, _ = slices.BinarySearchFunc(missing, c.pastFound[next], time.Time.Compare)
		}
		var until string
		if count > 1 {
			until = " to at least " + missing[count-1].UTC().Format(time.DateTime)
		}
		node, since := c.verified.Node, missing[0].UTC().Format(time.DateTime)
		if c.hasGapBefore(next) {
			c.addUnchecked("the records that node %s reported to the cluster from %s%s are not in the part that could be read", node, since, until)
		} else {
			c.addBreak("the record that node %s reported to the cluster at %s is missing: the log was rewritten from there%s", node, since, until)
		}
		missing = missing[count:]
	}
}

func (c *checker) segment(s segment) error {
	name := filepath.Base(s.path)
	f, err := s.open()
	if IsCorrupt(err) {
		c.addBreak("%v", err)
		return nil
	}
	if err != nil {
		c.addGap(err)
		return nil
	}
	defer f.Close()
	c.breaksInFile = 0
	in := bufio.NewReaderSize(f, maxLine)
	for number := 1; err == nil; number++ {
		var line []byte
		line, err = in.ReadBytes('\n')
		switch {
		case err == nil:
			if err := c.line(line[:len(line)-1], name, number); err != nil {
				return fmt.Errorf("%w (%s:%d)", err, name, number)
			}
		case IsCorrupt(err):
			c.addBreak("%s cannot be read from line %d: %v", name, number, err)
		case !errors.Is(err, io.EOF):
			c.addGap(fmt.Errorf("read audit segment %s from line %d: %w", name, number, err))
		case len(line) > 0:
			c.verified.Cut++
		}
	}
	if more := c.breaksInFile - maxBreaksPerFile; more > 0 {
		c.addBreak("%d more records in %s do not follow from the previous record", more, name)
	}
	return nil
}

func (c *checker) line(line []byte, file string, number int) error {
	v := c.verified
	record, chain, whole := unlink(line)
	var r Record
	if !whole || json.Unmarshal(record, &r) != nil {
		// A truncated line never counted as a record, so the hash chain skips it.
		if !bytes.HasSuffix(line, []byte(lostMark)) {
			v.Cut++
		}
		return nil
	}
	if v.Records == 0 {
		if err := c.begin(c.nodeOf(r)); err != nil {
			return err
		}
		// A log that has records from the supposedly deleted time must match the hashes of that time, or those records could be invented.
		for chain, reported := range c.reported.Deleted {
			if chain != c.at && reported.After(r.Time.Add(reportSlack)) {
				c.past[chain] = reported
			}
		}
	}
	if c.copied != nil && c.at.next(record) != chain {
		c.findGapInCopy(line, r, file, number)
	}
	v.Records++
	c.unbroken++
	if c.followsGap {
		c.unbroken = 0
	}
	if (!c.followsGap && c.at.next(record) != chain) || r.Node != v.Node {
		c.unbroken = 0
		c.breaksInFile++
		if c.breaksInFile <= maxBreaksPerFile {
			c.addBreak("record %s does not follow from the previous record: a record was changed, removed, inserted or moved there (%s:%d)",
				strings.TrimSpace(r.ID), file, number)
		}
	}
	c.at = chain
	c.followsGap = false
	if r.Kind == auditrecord.KindNode && r.Change == ChangeUncleanStop {
		v.UncleanStops = append(v.UncleanStops, UncleanStop{r.MissingSince, r.Time})
	}
	if chain == c.reported.Head {
		c.reachesHead = true
		v.Proven = c.unbroken
		v.Until = r.Time
	}
	if reported, ok := c.past[chain]; ok {
		c.pastFound = append(c.pastFound, reported)
		delete(c.past, chain)
		_, isKept := c.reported.Past[chain]
		c.reachesPast = c.reachesPast || isKept
		if c.copied != nil && !c.reachesHead { // a lost node's last hash may be in no copy
			v.Proven = c.unbroken
			v.Until = r.Time
		}
	}
	c.reachesStart = c.reachesStart || chain == c.reported.Start // a copy made before the last deletion of old files starts earlier
	return nil
}

// nodeOf returns the node of the log that begins with this record. The start file helps if damage has hit the name in the record.
func (c *checker) nodeOf(first Record) string {
	if c.copied != nil {
		return c.copied.node
	}
	if _, ok := c.known(first.Node); ok {
		return first.Node
	}
	start, _ := readStart(c.dir) // without the file, the record's node is reported as unknown
	return cmp.Or(start.Node, first.Node)
}

// withoutRecords initializes the check of an empty log: the node has recorded nothing yet, or retention has deleted everything.
func (c *checker) withoutRecords() error {
	start, err := readStart(c.dir)
	switch {
	case err != nil:
		return err
	case c.copied != nil:
		return c.begin(c.copied.node)
	case start.Node != "":
		return c.begin(start.Node)
	case c.verified.Cut > 0:
		return fmt.Errorf("%s is not an audit log: no line in its segments is a record", c.dir)
	}
	return fmt.Errorf("%s has no records and does not name its node: its records were removed, "+
		"or the node has none and was last started by an older version", c.dir)
}

// begin loads the node's known hashes and the log's starting hash. The copy's own start file is safe to use, because a forged start cannot
// lead to the hashes that the cluster stores.
func (c *checker) begin(node string) (err error) {
	var heard bool
	c.verified.Node = node
	c.reported, heard = c.known(node)
	if !heard {
		return fmt.Errorf("%w: node %q has never reported an audit log to this cluster", ErrTampered, node)
	}
	c.past = map[Chain]time.Time{}
	maps.Copy(c.past, c.reported.Past)
	c.at, err = startOf(c.dir, node)
	if err != nil {
		c.at = cmp.Or(c.reported.Start, firstChain(node))
	}
	if IsCorrupt(err) {
		c.addBreak("%s is damaged, so the records were checked from the start that the cluster stores", startFile)
	} else if err != nil {
		c.addUnchecked("%v", err)
		c.followsGap = true // a copy may start earlier than the cluster says
	}
	delete(c.past, c.at)                    // the node reported the starting hash itself while its log was empty
	c.reachesHead = c.at == c.reported.Head // the log was empty at the last report
	c.reachesStart = (c.reported.Start == Chain{} && c.at == firstChain(node)) || c.at == c.reported.Start
	return nil
}
