// Package frame holds the design that the console and the users' pages share: the style sheet, the brand and the menu.
package frame

import (
	_ "embed"
	"fmt"
	"hash/crc32"
	"html/template"
	"io/fs"
	"net/http"
	"path"
	"strings"
)

// PathStyle is the URL path of the style sheet.
const PathStyle = "/console/style.css"

//go:embed style.css
var style []byte

//go:embed frame.html
var parts string

// Menu is the list of pages at the left of a page. On a phone, a button opens it.
type Menu struct {
	Label string // for screen readers
	Links []Link
}

// Link is an entry of a Menu.
type Link struct {
	Label, Path string
	Icon        string // an SVG path in a square of 18
	IsCurrent   bool
}

// These icons appear in both menus.
const (
	IconServers  = "M2 2.5h14v5H2zM2 10.5h14v5H2zM5 5h.5M5 13h.5"
	IconPerson   = "M6 5.5a3 3 0 1 0 6 0a3 3 0 1 0-6 0M3 16c0-6 12-6 12 0"
	IconShield   = "M9 2l6 2v5c0 3-2 6-6 7-4-1-6-4-6-7V4zM6.5 9l2 2 3-4"
	IconActivity = "M2 9h3l2-6 4 12 2-6h3"
)

// ParsePages parses each file pages/NAME.html together with frame.html and the templates in pages/shared, and returns the pages by name.
func ParsePages(files fs.FS, functions template.FuncMap) map[string]*template.Template {
	// The checksum keeps browsers from using a cached style sheet after an upgrade.
	address := fmt.Sprintf("%s?v=%x", PathStyle, crc32.ChecksumIEEE(style))
	shared := template.Must(template.New("frame").Funcs(template.FuncMap{"styleSheet": func() string { return address }}).Parse(parts))
	template.Must(shared.Funcs(functions).ParseFS(files, "pages/shared/*.html"))
	names, _ := fs.Glob(files, "pages/*.html") // the pattern is well-formed
	pages := map[string]*template.Template{}
	for _, name := range names {
		pages[strings.TrimSuffix(path.Base(name), ".html")] = template.Must(template.Must(shared.Clone()).ParseFS(files, name))
	}
	return pages
}

// ServeStyle responds with the style sheet.
func ServeStyle(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Cache-Control", "public, max-age=3600")
	w.Header().Set("Content-Type", "text/css; charset=utf-8")
	_, _ = w.Write(style) // fails only if the browser has disconnected
}
