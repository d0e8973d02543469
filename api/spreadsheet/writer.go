// Package spreadsheet writes the CSV files that the console and the command line export. It reads their data through the admin API.
package spreadsheet

import (
	"cmp"
	"encoding/csv"
	"errors"
	"io"
	"time"
)

// byteOrderMark makes Excel read a file as UTF-8 instead of the system's code page.
const byteOrderMark = "\ufeff"

// pageTimeout limits each request of an export. The whole export may take longer.
const pageTimeout = time.Minute

// ErrUnknownName means that nothing was written, because an empty file would pass for proof that nothing happened.
var ErrUnknownName = errors.New("no record matches, and a filter has an unknown name: correct the name, and repeat the export")

// Layout says whether a file has rows that describe what it lacks.
type Layout int

const (
	// OnlyRecords is for the command line, where a script would take a note for a record. The caller must report what the file lacks.
	OnlyRecords Layout = iota
	// WithNotes is for downloads, which have no other place for a warning.
	WithNotes
)

// writer writes a CSV file whose cells a spreadsheet program shows as they were written.
type writer struct {
	out       *csv.Writer
	layout    Layout
	header    []string
	isStarted bool
}

// write writes a file with the rows that fill adds. If fill fails before its first row, nothing is written. The first column's name must
// not need quotes.
func write(out io.Writer, layout Layout, header []string, fill func(*writer) error) error {
	w := &writer{out: csv.NewWriter(out), layout: layout, header: header}
	err := fill(w)
	if err == nil {
		w.start()
	}
	w.out.Flush()
	return cmp.Or(err, w.out.Error())
}

func (w *writer) start() {
	if !w.isStarted {
		w.isStarted = true
		_ = w.out.Write(append([]string{byteOrderMark + w.header[0]}, w.header[1:]...)) // the CSV writer keeps its error for write
	}
}

// addRow adds a row. The cells that are missing at its end stay empty.
func (w *writer) addRow(cells ...string) {
	w.start()
	row := make([]string, len(w.header))
	for i, cell := range cells {
		row[i] = asText(cell)
	}
	_ = w.out.Write(row) // the CSV writer keeps its error for write
}

func (w *writer) addNote(label, text string) {
	if w.layout == WithNotes {
		w.addRow(label, text)
	}
}
