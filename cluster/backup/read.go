package backup

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"compress/flate"
	"compress/gzip"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"

	jsonv2 "github.com/go-json-experiment/json"

	"github.com/sallyport-gateway/sallyport/internal/format"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Archive is an archive whose structure and checksums have been verified.
type Archive struct {
	Meta Meta

	wrapped  map[string][]byte // the encrypted keys and keyrings, by the name of their entry
	stateSum [sha256.Size]byte
	sums     []byte // the checksum lines of SHA256SUMS, whose hash is stored encrypted in sealed
	sealed   []byte
}

// Verify reads a whole archive and checks its structure and checksums, in memory that does not grow with the state. It does not
// authenticate the archive; see Authenticate. Any error other than a read error wraps ErrDamaged or ErrNoBackup.
func Verify(r io.Reader) (*Archive, error) {
	in, err := openEntries(r)
	if err != nil {
		return nil, err
	}
	a := &Archive{wrapped: map[string][]byte{}}
	text, err := in.readAll(nameMeta, maxMeta)
	if err != nil {
		return nil, err
	}
	if err := a.Meta.parse(text); err != nil {
		return nil, cmp.Or(in.drain(), err)
	}
	for _, name := range a.Meta.keyEntries() {
		a.wrapped[name], err = in.readAll(name, maxKeyring)
		if err != nil {
			return nil, err
		}
	}
	a.stateSum, err = in.copyTo(io.Discard, nameState, maxState)
	if err != nil {
		return nil, err
	}
	a.sums = bytes.Clone(in.sums.Bytes())
	stored, err := in.readAll(nameSums, maxSums)
	if err != nil {
		return nil, err
	}
	if err := a.compareSums(stored); err != nil {
		return nil, err
	}
	return a, in.checkEnd()
}

// parse decodes meta.json. It checks the format number first, because the other fields may differ in another format.
func (m *Meta) parse(text []byte) error {
	var head struct {
		Format int `json:"format"`
	}
	err := jsonv2.Unmarshal(text, &head)
	switch {
	case err != nil:
	case head.Format < 1:
		return fmt.Errorf("%w: %s names no format", ErrNoBackup, nameMeta)
	case head.Format > FormatAllVoters:
		return fmt.Errorf("%w: %w", ErrNoBackup, format.Check("the archive", head.Format, FormatAllVoters))
	default:
		err = jsonv2.Unmarshal(text, m, jsonv2.RejectUnknownMembers(true))
	}
	var shape *jsonv2.SemanticError // meta.json has an unknown field, or a field of an unexpected type
	if errors.As(err, &shape) {
		return fmt.Errorf("%w: %w", ErrNoBackup, format.Later(nameMeta, err))
	}
	if err == nil {
		err = m.validate()
	}
	if err != nil {
		return fmt.Errorf("%w: %s: %w", ErrDamaged, nameMeta, err)
	}
	return nil
}

// compareSums checks the computed checksums against the stored SHA256SUMS, and keeps its last line, the seal, for Authenticate.
func (a *Archive) compareSums(stored []byte) error {
	rest, ok := bytes.CutPrefix(stored, a.sums)
	if !ok {
		return fmt.Errorf("%w: %s", ErrDamaged, mismatch(stored, a.sums))
	}
	text, ok := bytes.CutPrefix(rest, []byte(sealMark))
	text, ended := bytes.CutSuffix(text, []byte("\n"))
	if ok && ended {
		var err error
		a.sealed, err = base64.StdEncoding.Strict().DecodeString(string(text))
		ok = err == nil && !bytes.ContainsAny(text, "\r\n")
	}
	if !ok || !ended {
		return fmt.Errorf("%w: %s does not end with one seal", ErrDamaged, nameSums)
	}
	return nil
}

// mismatch describes the first entry whose checksum differs.
func mismatch(stored, found []byte) string {
	for line := range bytes.Lines(found) {
		if !bytes.HasPrefix(stored, line) {
			name := bytes.TrimSpace(line[min(2*sha256.Size, len(line)):])
			return fmt.Sprintf("%s does not match its checksum in %s", name, nameSums)
		}
		stored = stored[len(line):]
	}
	return nameSums + " lists other entries"
}

// Load reads the state from the same archive that Verify read. The error wraps ErrDamaged if the content has changed since, and ErrNoBackup
// if the state has an unsupported format.
func (a *Archive) Load(r io.Reader) (*raftfsm.State, error) {
	in, err := openEntries(r)
	if err != nil {
		return nil, err
	}
	if _, err := in.readAll(nameMeta, maxMeta); err != nil {
		return nil, err
	}
	for _, name := range a.Meta.keyEntries() {
		if _, err := in.readAll(name, maxKeyring); err != nil {
			return nil, err
		}
	}
	state, err := raftfsm.New()
	if err != nil {
		return nil, err
	}
	entry, _, err := in.next(nameState, maxState)
	if err != nil {
		return nil, err
	}
	sum := sha256.New()
	err = state.Restore(io.TeeReader(entry, sum))
	switch {
	case errors.Is(err, format.ErrVersion):
		return nil, fmt.Errorf("%w: %s: %w", ErrNoBackup, nameState, err)
	case err != nil:
		return nil, fmt.Errorf("%w: %s: %w", ErrDamaged, nameState, err)
	}
	if [sha256.Size]byte(sum.Sum(nil)) != a.stateSum {
		return nil, fmt.Errorf("%w: the file changed while it was being read", ErrDamaged)
	}
	return state, a.checkState(state.Read())
}

// checkState verifies that the state matches the archive's metadata.
func (a *Archive) checkState(v raftfsm.View) error {
	c, ok := v.Cluster()
	isSameCluster := ok && c.ID == a.Meta.Cluster && c.Incarnation == a.Meta.Incarnation
	if !isSameCluster || v.Index() != a.Meta.Index || CountRecords(v) != a.Meta.Records {
		return fmt.Errorf("%w: %s and %s describe different states", ErrDamaged, nameMeta, nameState)
	}
	return nil
}

// entryReader reads an archive's entries in order and computes their checksums.
type entryReader struct {
	in   *bufio.Reader
	zip  *gzip.Reader
	tar  *tar.Reader
	sums bytes.Buffer
}

func openEntries(r io.Reader) (*entryReader, error) {
	e := &entryReader{in: bufio.NewReaderSize(r, 64<<10)}
	head, err := e.in.Peek(2)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("read a backup: %w", err)
	}
	if string(head) != "\x1f\x8b" {
		return nil, fmt.Errorf("%w: the file is not a gzip file", ErrNoBackup)
	}
	e.zip, err = gzip.NewReader(e.in)
	if err != nil {
		return nil, classifyReadError("the header", err)
	}
	e.zip.Multistream(false) // so that checkEnd detects trailing data
	e.tar = tar.NewReader(e.zip)
	return e, nil
}

// classifyReadError wraps ErrDamaged around errors that mean corruption, but not around I/O errors.
func classifyReadError(where string, err error) error {
	var corrupt flate.CorruptInputError
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("%w: it is cut short in %s", ErrDamaged, where)
	case errors.Is(err, gzip.ErrChecksum), errors.Is(err, gzip.ErrHeader), errors.Is(err, tar.ErrHeader), errors.As(err, &corrupt):
		return fmt.Errorf("%w: %s: %w", ErrDamaged, where, err)
	default:
		return fmt.Errorf("read a backup: %s: %w", where, err)
	}
}

// next returns the next entry, which must be a regular file with the given name and at most limit bytes.
func (e *entryReader) next(name string, limit int64) (io.Reader, int64, error) {
	head, err := e.tar.Next()
	switch {
	case errors.Is(err, io.EOF):
		return nil, 0, fmt.Errorf("%w: %s is missing", ErrDamaged, name)
	case err != nil:
		return nil, 0, classifyReadError(name, err)
	case head.Name != name:
		return nil, 0, fmt.Errorf("%w: found %.80q where %s was expected", ErrDamaged, head.Name, name)
	case head.Typeflag != tar.TypeReg || head.Format != tar.FormatUSTAR:
		return nil, 0, fmt.Errorf("%w: %s is not a regular file", ErrDamaged, name)
	case head.Size > limit:
		return nil, 0, fmt.Errorf("%w: %s has %d bytes, more than the limit of %d", ErrDamaged, name, head.Size, limit)
	}
	return e.tar, head.Size, nil
}

// copyTo copies the next entry to w and returns its checksum.
func (e *entryReader) copyTo(w io.Writer, name string, limit int64) (sum [sha256.Size]byte, err error) {
	from, size, err := e.next(name, limit)
	if err != nil {
		return sum, err
	}
	h := sha256.New()
	if _, err := io.CopyN(io.MultiWriter(h, w), from, size); err != nil {
		return sum, classifyReadError(name, err)
	}
	e.sums.WriteString(sumLine(h, name))
	return [sha256.Size]byte(h.Sum(nil)), nil
}

func (e *entryReader) readAll(name string, limit int64) ([]byte, error) {
	var content bytes.Buffer
	_, err := e.copyTo(&content, name, limit)
	return content.Bytes(), err
}

// drain reads the rest of an archive whose meta.json was rejected, to verify gzip's checksum. A wrong checksum means that the archive is
// corrupt, not that it has an unknown format.
func (e *entryReader) drain() error {
	if _, err := io.Copy(io.Discard, io.LimitReader(e.zip, 2*MaxBytes)); err != nil {
		return classifyReadError("the data after "+nameMeta, err)
	}
	return nil
}

// checkEnd verifies that no data follows the last entry. Reading to the end also verifies gzip's checksum.
func (e *entryReader) checkEnd() error {
	if head, err := e.tar.Next(); err == nil {
		return fmt.Errorf("%w: unexpected entry %.80q", ErrDamaged, head.Name)
	} else if !errors.Is(err, io.EOF) {
		return classifyReadError("the trailer", err)
	}
	if n, err := io.CopyN(io.Discard, e.zip, 1); n > 0 {
		return fmt.Errorf("%w: unexpected data after the end", ErrDamaged)
	} else if !errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return classifyReadError("the trailer", err)
	}
	if _, err := e.in.Peek(1); err == nil {
		return fmt.Errorf("%w: unexpected data after the end", ErrDamaged)
	} else if !errors.Is(err, io.EOF) {
		return classifyReadError("the trailer", err)
	}
	return nil
}
