package audit

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
)

// These limit how many log files are read to find a user's latest calls, because the user is waiting for a page. A log that is copied
// begins a file at each start of its node, so small files have a limit of their own.
const (
	latestLargeSegments = 2
	latestSegments      = 20
	smallSegmentBytes   = 256 << 10
)

// Latest returns the last request that each token made on behalf of a user, by token id, with the status of its outcome if it has one.
// It reads only the newest log files, as far as they are undamaged.
func (l *Log) Latest(ctx context.Context, user string) (map[string]Record, error) {
	segments, err := segmentsIn(l.Dir)
	if err != nil {
		return nil, err
	}
	named := auditrecord.Quote(user)
	found := latestUses{byToken: map[string]Record{}, tokenOf: map[string]string{}}
	for _, s := range newestSegments(segments) {
		file, err := s.open()
		if IsCorrupt(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		err = latestIn(ctx, file, user, named, found)
		if err := errors.Join(err, file.Close()); err != nil && !IsCorrupt(err) {
			return nil, fmt.Errorf("read audit segment %s: %w", filepath.Base(s.path), err)
		}
	}
	return found.byToken, nil
}

// latestUses collects the last use record of each token.
type latestUses struct {
	byToken map[string]Record
	tokenOf map[string]string // by the ids of those records, because an outcome names no token
}

func (u latestUses) add(r Record) {
	if token, ok := u.tokenOf[r.ID]; ok && r.Kind == auditrecord.KindOutcome {
		use := u.byToken[token]
		use.SetStatus(r)
		u.byToken[token] = use
		return
	}
	if previous := u.byToken[r.Token]; r.Kind == auditrecord.KindUse && r.Token != "" && r.Supersedes(previous) {
		delete(u.tokenOf, previous.ID)
		u.tokenOf[r.ID] = r.Token
		u.byToken[r.Token] = r
	}
}

func newestSegments(segments []segment) []segment {
	segments = segments[max(0, len(segments)-latestSegments):]
	large := 0
	for i, s := range slices.Backward(segments) {
		if info, err := os.Stat(s.path); err != nil || info.Size() > smallSegmentBytes {
			large++
		}
		if large == latestLargeSegments {
			return segments[i:]
		}
	}
	return segments
}

// latestIn adds the user's calls in r to found. It decodes only lines that contain the quoted name, which is much faster than decoding all.
func latestIn(ctx context.Context, r io.Reader, user string, named []byte, found latestUses) error {
	in := bufio.NewReaderSize(r, maxLine)
	for ctx.Err() == nil {
		line, err := in.ReadSlice('\n')
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil && !errors.Is(err, bufio.ErrBufferFull):
			return err
		case !bytes.Contains(line, named):
			continue
		}
		var rec Record
		if json.Unmarshal(line, &rec) == nil && rec.User == user {
			found.add(rec)
		}
	}
	return context.Cause(ctx)
}
