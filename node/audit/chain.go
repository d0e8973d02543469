package audit

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"hash"
	"io"
	"path/filepath"
	"slices"
)

// Chain is the hash that links a record to all earlier records: the SHA-256 of the previous record's Chain and this record's line. Anyone
// who knows the Chain of one record can detect whether an earlier record was changed, removed, inserted or moved.
type Chain [sha256.Size]byte

// String returns the Base64 form that records contain.
func (c Chain) String() string { return base64.RawURLEncoding.EncodeToString(c[:]) }

// ParseChain parses the output of Chain.String.
func ParseChain(text string) (c Chain, err error) {
	b, err := base64.RawURLEncoding.Strict().DecodeString(text)
	if err != nil || len(b) != len(c) {
		return c, errors.New("invalid audit chain hash: want 43 characters of URL-safe Base64")
	}
	return Chain(b), nil
}

// firstChain returns the hash that precedes a node's first record.
func firstChain(node string) Chain { return sha256.Sum256([]byte("sallyport audit of " + node)) }

// next returns the hash of the record that follows the one with hash c. line is that record's JSON without its "chain" field.
func (c Chain) next(line []byte) Chain { return sha256.Sum256(append(c[:], line...)) }

const (
	chainMember = `,"chain":"`
	// chainBytes is the length of the "chain" field, which holds the hash, in a log line. The hash takes 43 characters of Base64.
	chainBytes = len(chainMember) + 43 + len(`"`)
	// chainPlaceholder is appended to an encoded record to reserve space for its hash. Chain.link later writes the hash into it, and turns the
	// record's closing brace into a comma.
	chainPlaceholder = `"chain":"___________________________________________"}` + "\n"
)

// link computes the hash of each record in lines and writes it into the space reserved for it. c must be the hash of the preceding record,
// and is advanced to that of the last line.
func (c *Chain) link(lines []byte, sum hash.Hash) {
	for line := range bytes.Lines(lines) {
		end := len(line) - len(chainPlaceholder)
		sum.Reset()
		_, _ = sum.Write(c[:]) // never fails (hash.Hash)
		_, _ = sum.Write(line[:end])
		sum.Sum(c[:0])
		line[end-1] = ','
		base64.RawURLEncoding.Encode(line[end-1+len(chainMember):], c[:])
	}
}

// unlink splits a log line into the record and its hash. It returns false if the line does not end with a complete "chain" field.
func unlink(line []byte) (record []byte, c Chain, ok bool) {
	at := len(line) - chainBytes - len("}")
	if at <= 0 || !bytes.HasPrefix(line[at:], []byte(chainMember)) || !bytes.HasSuffix(line, []byte(`"}`)) {
		return nil, c, false
	}
	n, err := base64.RawURLEncoding.Strict().Decode(c[:], line[at+len(chainMember):len(line)-2])
	return append(line[:at:at], '}'), c, err == nil && n == len(c)
}

// Has reports whether the log has a readable record with the given hash, or starts from that hash. It reads the newest files first.
func (l *Log) Has(ctx context.Context, wanted Chain) (bool, error) {
	start, err := startOf(l.Dir, l.Node)
	if IsCorrupt(err) {
		start, err = l.resumedFrom, nil // the same hash if the log had no records
	}
	if err != nil || start == wanted {
		return err == nil, err
	}
	l.flush()
	segments, err := segmentsIn(l.Dir)
	if err != nil {
		return false, err
	}
	suffix := []byte(chainMember + wanted.String() + `"}`)
	for _, s := range slices.Backward(segments) {
		found, err := s.has(ctx, suffix)
		if found || (err != nil && !IsCorrupt(err)) {
			return found, err
		}
	}
	return false, nil
}

func (s segment) has(ctx context.Context, suffix []byte) (bool, error) {
	text, err := s.open()
	if err != nil {
		return false, err
	}
	defer text.Close()
	for in := bufio.NewReaderSize(text, maxLine); ctx.Err() == nil; {
		line, err := in.ReadSlice('\n')
		if bytes.HasSuffix(bytes.TrimSuffix(line, []byte("\n")), suffix) {
			return true, nil
		}
		if errors.Is(err, io.EOF) {
			return false, nil
		}
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return false, fmt.Errorf("read audit segment %s: %w", filepath.Base(s.path), err)
		}
	}
	return false, context.Cause(ctx)
}
