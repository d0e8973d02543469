package gateway

import (
	"net/http"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestFailureForOneCallerDoesNotResetTheUpstreamsDetectedProtocolVersion(t *testing.T) {
	for name, trouble := range map[string]func(http.ResponseWriter, *http.Request){
		"it hangs": func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
		"it fails": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) },
	} {
		for _, first := range []string{"troubled", "bystander"} {
			t.Run(name+", and the "+first+" caller is first", func(t *testing.T) {
				eachEra(t, func(t *testing.T, r *rig, modern bool) {
					s := r.upstream("u", &server{modern: modern, intercept: func(w http.ResponseWriter, r *http.Request, m serverMessage) bool {
						switch {
						case r.Header.Get("X-Tenant") == "troubled":
							trouble(w, r)
						case modern && m.Method == "initialize":
							w.WriteHeader(http.StatusBadRequest)
						default:
							return false
						}
						return true
					}})
					r.edit(func(u *raftfsm.Upstream) { u.PassHeaders = []string{"X-Tenant"} })
					troubled, bystander := r.agent("A", "u"), r.agent("B", "u")
					troubled.tenant = "troubled"
					wantProbes := 1
					if first == "bystander" {
						bystander.call("t").wants(`"result"`)
						wantProbes = 0
					}
					troubled.call("t")
					time.Sleep(5 * time.Second)
					before := s.count("server/discover")
					if bystander.call("t").wants(`"result"`); s.count("server/discover")-before != wantProbes {
						t.Errorf("the bystander's call needed %d probes, want %d", s.count("server/discover")-before, wantProbes)
					}
				})
			})
		}
	}
}
