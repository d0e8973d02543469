package cli

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestShutdownThatHangsDoesNotKeepTheProcessFromExiting(t *testing.T) {
	const delay = 10 * time.Second
	for name, test := range map[string]struct{ secondSignal, limit time.Duration }{
		"without a second signal":              {time.Hour, delay + time.Minute},
		"with a signal during the delay":       {time.Second, 2 * time.Second},
		"with a signal after the calls' limit": {delay + 35*time.Second, delay + 36*time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				interrupted, cancel := context.WithTimeout(t.Context(), test.secondSignal)
				defer cancel()
				began := time.Now()
				err := awaitShutdown(interrupted, delay, func(context.Context) error {
					<-t.Context().Done()
					return nil
				})
				if took := time.Since(began); err == nil || took >= test.limit {
					t.Errorf("awaitShutdown returned %v after %s, want an error within %s", err, took, test.limit)
				}
			})
		})
	}
}
