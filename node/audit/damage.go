package audit

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"
)

var errCorrupt = errors.New("the file is damaged")

// IsCorrupt reports whether reading failed because a log file is damaged, so that a retry cannot succeed.
func IsCorrupt(err error) bool { return errors.Is(err, errCorrupt) }

// markCorrupt marks an error of gzip for IsCorrupt, unless it comes from the disk. The caller must have expected more data.
func markCorrupt(err error) error {
	_, isFlate := errors.AsType[flate.CorruptInputError](err)
	isShort := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
	if isFlate || isShort || errors.Is(err, gzip.ErrChecksum) || errors.Is(err, gzip.ErrHeader) {
		return fmt.Errorf("%w: %v", errCorrupt, err) // not wrapped, or readers would take io.EOF for the end of the file
	}
	return err
}

// tornMark ends a line that a crash or a full disk has truncated. It keeps the line from parsing as a record even if only its newline was
// missing.
const tornMark = "!"

// IsTorn reports whether a line, given without its newline, was never written completely. Any other line that is no record is damage.
func IsTorn(line []byte) bool { return bytes.HasSuffix(line, []byte(tornMark)) }

// lostMark takes the place of tornMark where records that were on disk are gone, so that every reader finds a damaged line there.
const lostMark = "?"

// mustBeRecord reports whether a line, given with its newline, is damage unless it is a record. A lone newline is the rest of a line that
// has just filled the reader's buffer.
func mustBeRecord(line []byte) bool {
	text, isEnded := bytes.CutSuffix(line, []byte("\n"))
	return isEnded && len(text) > 0 && !IsTorn(text)
}

// looksWhole is a check for damage that is cheap enough for every line of a search. It finds zeros and misplaced newlines.
func looksWhole(line []byte) bool {
	return bytes.HasPrefix(line, []byte("{")) && bytes.HasSuffix(line, []byte("}\n")) && bytes.IndexByte(line, 0) < 0
}

// isJSON is a faster json.Valid.
func isJSON(line []byte) bool {
	return jsontext.Value(line).IsValid(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
}

// DamagedError names the log files that a search could not read completely. The search has yielded all other records.
type DamagedError []string

func (d DamagedError) Error() string {
	return "damaged or unreadable parts of these audit files were skipped: " + strings.Join(d, ", ")
}

func (d DamagedError) orNil() error {
	if len(d) == 0 {
		return nil
	}
	return d
}

func (d *DamagedError) add(s segment) {
	name := filepath.Base(s.path)
	if at, found := slices.BinarySearch(*d, name); !found {
		*d = slices.Insert(*d, at, name)
	}
}
