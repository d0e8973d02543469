package timing

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestOverlappingWaitsCountOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w Stopwatch
		began := time.Now()
		for _, step := range []func(){w.BeginWait, w.BeginWait, w.EndWait, w.EndWait, w.BeginWait} {
			step()
			time.Sleep(time.Second)
		}
		want := Split{Gateway: time.Second, Server: 4 * time.Second}
		if got, ok := w.Split(began); !ok || got != want {
			t.Errorf("Split = %v, %t; want %v", got, ok, want)
		}
		w.Discard()
		if got, ok := w.Split(began); ok {
			t.Errorf("Split = %v after Discard, want none", got)
		}
	})
}

func FuzzParse(f *testing.F) {
	f.Add("cdn;dur=3", uint32(1500), uint32(0))
	f.Add("gateway;dur=-1, server;dur=2", uint32(1), uint32(4_000_000_000))
	f.Fuzz(func(t *testing.T, other string, gateway, server uint32) {
		if got, ok := Parse(other); ok && min(got.Gateway, got.Server) < 0 {
			t.Errorf("Parse(%q) = %v, want no negative duration", other, got)
		}
		want := Split{Gateway: time.Duration(gateway) * time.Microsecond, Server: time.Duration(server) * time.Microsecond}
		if got, ok := Parse(want.String() + ", " + other); !ok || got != want {
			t.Errorf("Parse = %v, %t; want %v", got, ok, want)
		}
	})
}
