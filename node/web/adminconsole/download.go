package adminconsole

import (
	"encoding/csv"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

const exportPage = 2000

// download sends a file. An error before the first byte is shown as a page. A later error aborts the response, so that the browser does not
// keep a truncated file that looks complete.
func (q *request) download(name, contentType string, write func(io.Writer) error) error {
	h := q.w.Header()
	h.Set("Content-Type", contentType)
	h.Set("Content-Disposition", `attachment; filename="sallyport-`+time.Now().UTC().Format("20060102-150405-")+name+`"`)
	out := &startedWriter{to: q.w}
	err := write(out)
	if err != nil && out.started {
		q.console.Logger.Warn("a console download failed midway", "file", name, "error", err)
		panic(http.ErrAbortHandler)
	}
	if err != nil {
		h.Del("Content-Disposition")
	}
	return err
}

type startedWriter struct {
	to      io.Writer
	started bool
}

// Write implements io.Writer.
func (w *startedWriter) Write(p []byte) (int, error) {
	w.started = true
	return w.to.Write(p)
}

func (q *request) downloadCSV(name string, write func(io.Writer) error) error {
	return q.download(name, "text/csv; charset=utf-8", write)
}

// downloadTable sends the rows that fill produces in the format of 0.6.0, on which scripts rely. New exports use package spreadsheet,
// which adds a byte order mark and escapes more.
func (q *request) downloadTable(name string, fill func(row func(...string)) error) error {
	return q.downloadCSV(name, func(w io.Writer) error {
		out := csv.NewWriter(w)
		err := fill(func(cells ...string) {
			for i, cell := range cells {
				cells[i] = noFormula(cell)
			}
			_ = out.Write(cells) // a write error is reported by out.Error below
		})
		if err != nil {
			return err
		}
		out.Flush()
		return out.Error()
	})
}

// noFormula prevents CSV injection: a spreadsheet would run a name that begins like a formula.
func noFormula(cell string) string {
	if strings.IndexAny(strings.TrimSpace(cell), "=+-@") == 0 {
		return "'" + cell
	}
	return cell
}

// eachItem calls take for every item on every page of a list.
func eachItem[T any](read func(client.Page) (wire.List[T], error), take func(*T) error) error {
	for p := (client.Page{Limit: exportPage}); ; {
		list, err := read(p)
		if err != nil {
			return err
		}
		for _, item := range list.Items {
			if err := take(item); err != nil {
				return err
			}
		}
		p.After = list.Next
		if p.After == "" {
			return nil
		}
	}
}
