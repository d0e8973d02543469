package auditrecord

import (
	"bytes"
	"strconv"
	"strings"
)

// SkippedSuffix follows a number at the end of the reason of a denial that stands for so many others.
const SkippedSuffix = " more refused calls are not recorded one by one"

// DescribeSkipped returns a number of denials with SkippedSuffix.
func DescribeSkipped(skipped int) string { return strconv.Itoa(skipped) + SkippedSuffix }

// IsDenialSummary reports whether the record only counts denials that have no record of their own.
func (r Record) IsDenialSummary() bool {
	count, isCounted := strings.CutSuffix(r.Reason, SkippedSuffix)
	return isCounted && !strings.Contains(count, " ")
}

// DenialCount returns how many denials a denied record stands for.
func (r Record) DenialCount() uint64 { return CountDenials([]byte(r.Reason)) }

// CountDenials returns how many denials a denied record with this reason stands for.
func CountDenials(reason []byte) uint64 {
	text, isSummary := bytes.CutSuffix(reason, []byte(SkippedSuffix))
	if !isSummary {
		return 1
	}
	start := bytes.LastIndexByte(text, ' ') + 1
	skipped, err := strconv.ParseUint(string(text[start:]), 10, 32)
	switch {
	case err != nil:
		return 1
	case start == 0: // the record is only a summary
		return skipped
	}
	return skipped + 1
}
