package reports

import (
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

func (h *history) checkStates(n *node) {
	// The model is asked first, because a deadline may pass while a page waits for a node that is down.
	allowed := map[string][]string{}
	for _, s := range h.truths {
		allowed[s.name] = s.allowedStates(h.cluster)
	}
	overview := n.readPage(h.browser, "")
	doctor, _, status := n.run("doctor")
	for name, want := range allowed {
		isBroken := slices.Contains(want, "failing")
		if isWorking := want != nil && !isBroken && !slices.Contains(want, "warning"); isBroken || isWorking {
			h.checkProblems(name, isBroken, overview, doctor, status)
		}
	}
	for _, v := range []view{n.readCommand("get upstreams"), n.readPage(h.browser, "upstreams"), overview} {
		for name, want := range allowed {
			got, _, _ := strings.Cut(v.cell(name, "state"), " in ") // a page adds the regions of a failure
			if want != nil && !slices.Contains(want, got) {
				h.t.Errorf("%s gives %s the state %q, want one of %q:\n%s", v.source, name, got, want, v.text)
			}
		}
	}
}

// checkProblems requires that the Overview and doctor name a server as a problem exactly if it is known to be broken.
func (h *history) checkProblems(server string, isBroken bool, overview view, doctor string, doctorStatus int) {
	condition := "upstream/" + server
	isInOverview := regexp.MustCompile(condition + ` ?(failing|warning)`).MatchString(overview.text)
	if isInOverview != isBroken || (isBroken && strings.Contains(overview.text, "No problems found")) {
		h.t.Errorf("%s names %s as a problem: %t, want %t:\n%s", overview.source, server, isInOverview, isBroken, overview.text)
	}
	isInDoctor := regexp.MustCompile(`(FAILING|WARNING) +` + condition + ` `).MatchString(doctor)
	if isInDoctor != isBroken || (isBroken && doctorStatus != 3) {
		h.t.Errorf("doctor exits with %d, and names %s as a problem: %t, want %t:\n%s", doctorStatus, server, isInDoctor, isBroken, doctor)
	}
}

// checkUsage requires exact figures. While a node is down, its calls are counted from a copy, which may lack the last ones. A view must
// then say that, and may show no zero.
func (h *history) checkUsage(n *node) {
	warning := regexp.MustCompile(`lack calls of|warning: records of`)
	command := n.readCommand("usage --period " + pick(h, "1h", "24h", "7d", "30d"))
	for _, v := range []view{command, n.readPage(h.browser, "usage?period="+pick(h, "1h", "24h", "7d", "30d"))} {
		if got, want := warning.MatchString(v.text), !h.isWhole(); got != want {
			h.t.Errorf("%s warns of a missing node: %t, want %t:\n%s", v.source, got, want, v.text)
		}
		var total figures
		for _, s := range h.truths {
			rows := s.usage()
			for _, name := range []string{s.name, s.name + "/" + toolWorking, s.name + "/" + toolFaulty, s.name + "/" + toolDenied} {
				h.checkFigures(v, name, rows[name])
			}
			for i, count := range rows[s.name] {
				total[i] += count
			}
		}
		h.checkFigures(v, "bot", total)
	}
	for _, s := range h.truths {
		row := s.name + "/" + toolWorking
		if f := s.usage()[row]; f[0] > 0 && f[2] == 0 {
			const precision = 0.13 // as the API describes it
			got, err := time.ParseDuration(command.cell(row, "median"))
			if err != nil || math.Abs(got.Seconds()/s.latency.Seconds()-1) > precision {
				h.t.Errorf("%s gives %s a median of %s, want %s:\n%s", command.source, row, got, s.latency, command.text)
			}
		}
	}
}

func (h *history) checkFigures(v view, row string, counts figures) {
	for i, heading := range []string{"calls", "denied", "failed"} {
		got, want := v.cell(row, heading), strconv.Itoa(counts[i])
		switch {
		case counts == figures{}: // there is no row
			want = ""
		case h.isWhole():
		case counts[i] == 0:
			want = "unknown"
		default:
			got = strings.TrimPrefix(got, "at least ")
		}
		if got != want {
			h.t.Errorf("%s has %q under %s for %s, want %q:\n%s", v.source, got, heading, row, want, v.text)
		}
	}
}

func (h *history) checkMetrics() {
	isDown := map[*truth]bool{}
	for _, n := range h.runningNodes() {
		samples := n.scrape()
		for _, s := range h.truths {
			isDown[s] = isDown[s] || sum(samples, "sallyport_upstream_up", "upstream="+s.name) == 0
			for _, o := range []outcome{succeeded, toolError, denied, serverError} {
				calls := slices.DeleteFunc(s.remembered(n.started, o), func(c call) bool { return c.node != n })
				labels := []string{"mcp_method_name=tools/call", "sallyport_upstream=" + s.name, "error_type=" + string(o)}
				if got := sum(samples, servedCount, labels...); got != float64(len(calls)) {
					h.t.Errorf("node %s counts %g requests with %q, want %d", n.name, got, labels, len(calls))
				}
				got, want := sum(samples, servedSeconds, labels...), float64(len(calls))*s.latency.Seconds()
				if o == succeeded && math.Abs(got-want) > want/10 {
					h.t.Errorf("at node %s, the requests with %q have taken %g s, want %g s", n.name, labels, got, want)
				}
			}
		}
		if got := sum(samples, servedSeconds, "mcp_method_name=GET"); got >= editorLifetime.Seconds()/2 {
			h.t.Errorf("node %s counts %g s of response time for idle streams", n.name, got)
		}
	}
	for s, got := range isDown {
		if (!got && s.failingFor(h.cluster) >= 0) || (got && s.workingFor() >= 0) {
			h.t.Errorf("sallyport_upstream_up of %s is 0 on some node: %t, want %t", s.name, got, !got)
		}
	}
}
