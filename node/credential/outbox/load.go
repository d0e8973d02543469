package outbox

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/format"
)

// The journal's directory holds a marker file (claimName) that identifies it, and one file ID.attempt for each token request. A file has
// the suffix .new while it is being written. Corrupt and unknown files get the suffix .aside, and a number if that name is taken.
const (
	claimName   = "OUTBOX"
	claimText   = "Attempts of a sallyport node to use what can be used only once. A copy of this directory must never serve a node.\n"
	fileSuffix  = ".attempt"
	newSuffix   = ".new"
	asideSuffix = ".aside"
)

// maxAside bounds the number of .aside files for one name.
const maxAside = 100

func fileName(attempt string) string { return attempt + fileSuffix }

// parseFileName splits a file name into the id of a token request and a suffix. ok is false if the name does not have that form.
func parseFileName(name string) (attempt, suffix string, ok bool) {
	attempt, suffix, ok = strings.Cut(name, fileSuffix)
	isKnownSuffix := suffix == "" || suffix == newSuffix || strings.HasPrefix(suffix, asideSuffix)
	ok = ok && isAttempt(attempt) && isKnownSuffix
	return attempt, suffix, ok
}

// load reads all recorded token requests from the directory.
func (b *Box) load(log *slog.Logger) error {
	list, err := b.files.list()
	if err != nil {
		return err
	}
	if err := b.checkVersion(list); err != nil {
		return err
	}
	if err := b.claimDirectory(list); err != nil {
		return err
	}
	if err := b.files.restrictToOwner(); err != nil {
		return err
	}
	for _, f := range list {
		b.loadFile(f, log)
	}
	// Neither the renames above nor the last changes of a killed process are durable yet.
	return b.files.sync()
}

// checkVersion refuses files of another format version before anything is changed, because they may hold the only copy of a response.
func (b *Box) checkVersion(list []fs.DirEntry) error {
	for _, f := range list {
		attempt, suffix, ok := parseFileName(f.Name())
		if !ok || suffix != "" || !f.Type().IsRegular() {
			continue
		}
		if _, err := b.files.read(attempt); errors.Is(err, format.ErrVersion) {
			return fmt.Errorf("%s: %w", f.Name(), err)
		}
	}
	return nil
}

// claimDirectory refuses a directory that holds other data, and creates the file that identifies a new directory as this journal.
func (b *Box) claimDirectory(list []fs.DirEntry) error {
	foreign := ""
	for _, f := range list {
		if f.Name() == claimName {
			return nil
		}
		if _, _, ok := parseFileName(f.Name()); !ok {
			foreign = f.Name()
		}
	}
	if foreign != "" {
		return fmt.Errorf("the directory holds %q and was not created by sallyport: use an empty or new directory", foreign)
	}
	return b.files.write(claimName, []byte(claimText))
}

// loadFile loads, removes or renames one file, depending on its name.
func (b *Box) loadFile(f fs.DirEntry, log *slog.Logger) {
	name := f.Name()
	attempt, suffix, ok := parseFileName(name)
	switch {
	case name == claimName:
	case !ok && isAside(name):
	case !ok:
		if aside, err := b.putAside(name); err != nil {
			log.Warn("ignoring an unknown file in the outbox that cannot be renamed", "file", name, "error", err)
		} else {
			log.Warn("renamed an unknown file in the outbox", "file", name, "aside", aside)
		}
	case suffix == newSuffix:
		b.removeUnfinished(name, log)
	case suffix == "":
		b.loadAttempt(attempt, f, log)
	default:
		b.add(&record{entry: Entry{Mark: Mark{Attempt: attempt}, Damaged: true}, names: []string{name}})
	}
}

// removeUnfinished removes a temporary file that Mark never completed, which means that its token request was not sent. If the removal
// fails, the next write replaces the file.
func (b *Box) removeUnfinished(name string, log *slog.Logger) {
	if err := b.files.remove(name); err != nil {
		log.Warn("cannot remove an incomplete file from the outbox", "file", name, "error", err)
	}
}

func (b *Box) loadAttempt(attempt string, f fs.DirEntry, log *slog.Logger) {
	err := errors.New("not a regular file")
	var c content
	if f.Type().IsRegular() {
		c, err = b.files.read(attempt)
	}
	if err != nil {
		aside, asideErr := b.putAside(f.Name())
		log.Error("renamed an unreadable file in the outbox; its token request counts as sent and any response is lost",
			"attempt", attempt, "aside", aside, "error", errors.Join(err, asideErr))
		b.add(&record{entry: Entry{Mark: Mark{Attempt: attempt}, Damaged: true}, names: []string{aside}})
		return
	}
	if c.torn != nil {
		log.Warn("ignoring an incomplete or corrupt response in the outbox; its token request counts as sent",
			"attempt", attempt, "credential", c.mark.Credential, "error", c.torn)
	}
	r := &record{entry: Entry{Mark: c.mark}, names: []string{f.Name()}, size: int64(c.size)}
	if c.answered {
		r.entry.Answered = true
		r.entry.KeyID = c.answer.keyID
		r.entry.Bytes = len(c.answer.sealed)
	}
	b.add(r)
}

// add registers a loaded record. If a token request has both corrupt files and a readable one, which an operator restored, the readable
// file is used.
func (b *Box) add(r *record) {
	b.mu.Lock()
	defer b.mu.Unlock()
	r.active = true
	b.bytes += r.size
	if other := b.records[r.entry.Attempt]; other != nil {
		if r.entry.Damaged {
			r, other = other, r
		}
		r.names = append(r.names, other.names...)
		r.size += other.size
	}
	b.records[r.entry.Attempt] = r
}

func isAside(name string) bool {
	at := strings.LastIndex(name, asideSuffix)
	return at >= 0 && strings.Trim(name[at+len(asideSuffix):], ".0123456789") == ""
}

// putAside renames a file to an unused .aside name and returns the name that the file has afterwards, also on error.
func (b *Box) putAside(name string) (string, error) {
	for n := range maxAside {
		aside := name + asideSuffix
		if n > 0 {
			aside = fmt.Sprintf("%s.%d", aside, n)
		}
		_, err := b.files.root.Lstat(aside)
		if err == nil {
			continue
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return name, err
		}
		if err := b.files.rename(name, aside); err != nil {
			return name, err
		}
		return aside, nil
	}
	return name, fmt.Errorf("the outbox already has %d .aside files of this name", maxAside)
}
