package export

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sallyport-gateway/sallyport/internal/durable"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

// positionFile is the path of the file that stores how far a destination has taken the log.
type positionFile string

func positionFileOf(l *audit.Log, key string) positionFile {
	sum := sha256.Sum256([]byte(key))
	return positionFile(filepath.Join(l.Dir, "export-"+hex.EncodeToString(sum[:6])+".json"))
}

// loadPosition returns the position at which the export to d continues. That is the start of the log if none is stored, or on an error.
func loadPosition(l *audit.Log, d destination) (audit.Position, error) {
	file := positionFileOf(l, d.key)
	at, err := file.read()
	stored := at
	if errors.Is(err, fs.ErrNotExist) {
		at, err = positionFileOf(l, d.text).read() // version 0.1.0 named the file after the whole URL
	}
	if errors.Is(err, fs.ErrNotExist) {
		return audit.Position{}, nil
	}
	if err != nil {
		return audit.Position{}, fmt.Errorf("read the audit export position: %w", err)
	}
	// A power failure can take exported records from the log. The records that are written in their place must not be skipped.
	at = l.Surviving(at)
	if at != stored {
		_ = file.write(at) // the next delivery writes the file again, and reports a failure
	}
	return at, nil
}

func (f positionFile) read() (at audit.Position, err error) {
	text, err := os.ReadFile(string(f))
	if err == nil {
		err = json.Unmarshal(text, &at)
	}
	return at, err
}

func (f positionFile) write(at audit.Position) error {
	text, err := json.Marshal(at)
	if err == nil {
		err = durable.WriteFile(string(f), text)
	}
	if err != nil {
		return fmt.Errorf("save the audit export position: %w", err)
	}
	return nil
}
