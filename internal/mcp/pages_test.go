package mcp

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

func TestReadPagesReachesTheEndOrNamesTheLimit(t *testing.T) {
	for name, c := range map[string]struct {
		next      func(page int) string
		size      int
		delay     time.Duration
		wantPages int
		wantErr   error
	}{
		"a cursor that does not advance": {next: func(int) string { return "same" }, wantPages: 2},
		"endless empty pages":            {next: strconv.Itoa, wantPages: MaxListPages, wantErr: ErrTooManyPages},
		"large pages":                    {next: strconv.Itoa, size: 1 << 20, wantPages: 17, wantErr: ListSizeError(16 << 20)},
		"slow pages":                     {next: strconv.Itoa, delay: 50 * time.Second, wantPages: 3, wantErr: errListTimeout},
		"a cycle": {
			next: func(page int) string { return strconv.Itoa(page % 2) }, wantPages: MaxListPages, wantErr: ErrTooManyPages,
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			pages := 0
			err := ReadPages(t.Context(), 16<<20, func(ctx context.Context, _ string) (string, int, error) {
				pages++
				time.Sleep(c.delay)
				return c.next(pages), c.size, ctx.Err()
			})
			if pages != c.wantPages || !errors.Is(err, c.wantErr) {
				t.Errorf("%s: read %d pages with the error %v, want %d and %v", name, pages, err, c.wantPages, c.wantErr)
			}
		})
	}
}
