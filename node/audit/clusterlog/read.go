package clusterlog

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/sallyport-gateway/sallyport/node/audit"
)

const (
	// pathRead is where a voter reads another node's audit log.
	pathRead = "/audit/read"
	// maxStreamedLine limits a line from another node. A line can merge two records, and JSON can escape one byte as six.
	maxStreamedLine = 1 << 20
)

// readRequest is one node's query for the audit records of another.
type readRequest struct {
	Filter audit.Filter `json:"filter"`
	Follow bool         `json:"follow,omitempty"`
}

// read queries one node and yields its records.
func (l *Log) read(ctx context.Context, node string, q readRequest, begun func(), yield func(audit.Record) bool) error {
	body, err := json.Marshal(q)
	if err != nil {
		return err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+node+pathRead, bytes.NewReader(body))
	if err != nil {
		return err
	}
	resp, err := l.cluster.PeerTransport().RoundTrip(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("the node responded with HTTP %d", resp.StatusCode)
	}
	begun()
	return readRecords(resp.Body, node, q, yield)
}

// readRecords yields the records that a node streams in response to q. The node may be a compromised edge.
func readRecords(stream io.Reader, node string, q readRequest, yield func(audit.Record) bool) error {
	lines := bufio.NewScanner(stream)
	lines.Buffer(nil, maxStreamedLine)
	for records := 0; ; {
		if !lines.Scan() {
			if lines.Err() == nil && q.Follow {
				return errors.New("the node has stopped")
			}
			return fmt.Errorf("the node's response was interrupted: %w", cmp.Or(lines.Err(), io.ErrUnexpectedEOF))
		}
		var got line
		if err := json.Unmarshal(lines.Bytes(), &got); err != nil {
			return fmt.Errorf("the node's response was interrupted or is corrupt: %w", err)
		}
		switch {
		case len(got.Damaged) > 0:
			return got.Damaged
		case got.Error != "":
			return errors.New(got.Error)
		case got.Record == nil:
			return nil
		case got.Record.Node != node:
			return errors.New("the node returned records of another node")
		}
		if records++; q.Filter.Limit > 0 && records > q.Filter.Limit {
			return errors.New("the node returned more records than were requested")
		}
		if !yield(*got.Record) {
			return nil
		}
	}
}

// line is one JSON line of the audit records that a node streams to another. The last line has no Record, and has an Error if the search
// failed.
type line struct {
	Record *audit.Record `json:"record,omitempty"`
	Error  string        `json:"error,omitempty"`
	// Damaged accompanies Error if the search has only skipped damaged files.
	Damaged audit.DamagedError `json:"damaged,omitempty"`
}

// serveRead streams this node's audit records to another node.
func (l *Log) serveRead(w http.ResponseWriter, r *http.Request) {
	var q readRequest
	if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	out, rc := json.NewEncoder(w), http.NewResponseController(w)
	write := func(r audit.Record) bool {
		return out.Encode(line{Record: &r}) == nil && (!q.Follow || rc.Flush() == nil)
	}
	sendHeader := func() {
		w.WriteHeader(http.StatusOK)
		_ = rc.Flush() // the client may have disconnected
	}
	var err error
	if q.Follow {
		err = l.own.Follow(r.Context(), q.Filter, sendHeader, write)
	} else {
		sendHeader() // see headerTimeout
		err = l.own.Search(r.Context(), q.Filter, write)
	}
	last := line{}
	if err != nil {
		last.Error = err.Error()
		last.Damaged, _ = errors.AsType[audit.DamagedError](err)
	}
	_ = out.Encode(last) // the client may have disconnected
}
