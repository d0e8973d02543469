package audit

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/durable"
)

// startFile is the file that records which node a log belongs to, and the hash that precedes its first record. It is not trusted: Verify
// checks that it leads to the hashes that the cluster stores.
const startFile = "start.json"

type startText struct {
	Chain string    `json:"chain"`
	Time  time.Time `json:"time,omitzero"`  // zero if retention has deleted nothing
	Node  string    `json:"node,omitempty"` // empty if an older version wrote it
}

// readStart returns the zero value if the start file does not exist, and also with an error for which IsCorrupt is true.
func readStart(dir string) (start startText, err error) {
	text, err := os.ReadFile(filepath.Join(dir, startFile))
	if errors.Is(err, fs.ErrNotExist) {
		return start, nil
	}
	if err != nil {
		return start, fmt.Errorf("read the audit log's start file: %w", err)
	}
	err = json.Unmarshal(text, &start)
	if err == nil && start.Chain != "" {
		_, err = ParseChain(start.Chain)
	}
	if err != nil {
		return startText{}, fmt.Errorf("read the audit log's %s: %w: %w", startFile, errCorrupt, err)
	}
	return start, nil
}

func writeStart(dir string, start startText) error {
	text, err := json.Marshal(start)
	if err == nil {
		err = durable.WriteFile(filepath.Join(dir, startFile), text)
	}
	if err != nil {
		return fmt.Errorf("write the audit log's start file: %w", err)
	}
	return nil
}

// startOf returns the hash that precedes the first record in dir.
func startOf(dir, node string) (Chain, error) {
	start, err := readStart(dir)
	if err != nil || start.Chain == "" {
		return firstChain(node), err
	}
	return ParseChain(start.Chain)
}

// recordNodeID writes the node's id to the start file. Nothing else identifies a log that has no records.
func (l *Log) recordNodeID() error {
	start, err := readStart(l.Dir)
	if err != nil || start.Node != "" {
		return err
	}
	start.Chain, start.Node = cmp.Or(start.Chain, firstChain(l.Node).String()), l.Node
	return writeStart(l.Dir, start)
}
