package person

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"maps"
	"strconv"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/workloadclaim"
)

// Workload is a CI job, a pod or another machine that has presented a token of an identity provider. Many workloads can act as one agent.
// It is immutable, and a nil Workload is a caller without claims.
type Workload struct {
	id string
	// claims holds each name and value, followed by NUL. With a map for each of thousands of jobs, garbage collection slows all calls.
	claims string
	// claimsJSON saves encoding the claims for the audit record of each call.
	claimsJSON []byte
	// attributes names the claims that a forbid may mistake for labels of the agent.
	attributes []string

	// The keys are digests, because whoever can push a branch chooses a part of the subject.
	subjectKey, runKey, repositoryKey, cacheKey string
}

// NewWorkload returns the workload with an id of the form PROVIDER#SUB. attributes are those that its provider lists in
// spec.claims.attributes. A claim that contains NUL is left out.
func NewWorkload(id string, claims map[string]string, attributes []string) *Workload {
	claims = maps.Clone(claims)
	maps.DeleteFunc(claims, func(name, value string) bool { return strings.Contains(name+value, "\x00") })
	var parts []string
	for name, value := range claims {
		parts = append(parts, name, "\x00", value, "\x00")
	}
	w := &Workload{id: id, claims: strings.Join(parts, ""), attributes: attributes}
	if len(claims) > 0 {
		w.claimsJSON, _ = json.Marshal(claims) // cannot fail for strings
	}
	provider, subject, _ := strings.Cut(id, "#")
	repository := cmp.Or(claims["repository_id"], claims["project_id"])
	w.subjectKey = digest(provider, subject, repository, claims["ref"], strconv.FormatBool(w.MayPoseAsBranch()))
	w.runKey = digest(w.subjectKey, claims["run_id"], claims["pipeline_id"], claims["pod"])
	switch {
	case repository != "":
		w.repositoryKey = digest(provider, repository)
	case strings.HasPrefix(subject, "system:serviceaccount:"), strings.HasPrefix(subject, "spiffe://"):
		w.repositoryKey = digest(provider, workloadclaim.Subject, subject)
	}
	w.cacheKey = digest(id, string(w.claimsJSON), strings.Join(attributes, "\x00")) // the encoder sorts the claims
	return w
}

func digest(parts ...string) string {
	const usualBytes = 1 << 10
	text := make([]byte, 0, usualBytes)
	for _, part := range parts {
		text = append(binary.AppendUvarint(text, uint64(len(part))), part...)
	}
	sum := sha256.Sum256(text)
	return base64.RawURLEncoding.EncodeToString(sum[:18])
}

// Size estimates the workload's memory in bytes. It is 0 for nil.
func (w *Workload) Size() int {
	const fixedBytes = 400
	if w == nil {
		return 0
	}
	return fixedBytes + len(w.id) + len(w.claims) + len(w.claimsJSON)
}

// ID returns PROVIDER#SUB, or "" for nil.
func (w *Workload) ID() string {
	if w == nil {
		return ""
	}
	return w.id
}

// Claims returns the claims apart from the two in ID, or nil if there are none.
func (w *Workload) Claims() map[string]string {
	if w == nil || w.claims == "" {
		return nil
	}
	return maps.Collect(w.eachClaim)
}

func (w *Workload) eachClaim(yield func(name, value string) bool) {
	for rest := w.claims; rest != ""; {
		var name, value string
		name, rest, _ = strings.Cut(rest, "\x00")
		value, rest, _ = strings.Cut(rest, "\x00")
		if !yield(name, value) {
			return
		}
	}
}

// ClaimsJSON returns Claims as a JSON object, or nil if there are none. The caller must not modify it.
func (w *Workload) ClaimsJSON() []byte {
	if w == nil {
		return nil
	}
	return w.claimsJSON
}

// Claim returns the value of a claim, or "" if the workload lacks it.
func (w *Workload) Claim(name string) string {
	if w == nil {
		return ""
	}
	provider, subject, _ := strings.Cut(w.id, "#")
	switch name {
	case workloadclaim.Provider:
		return provider
	case workloadclaim.Subject:
		return subject
	}
	for other, value := range w.eachClaim {
		if other == name {
			return value
		}
	}
	return ""
}

// Attributes returns the names of the claims that the workload's provider lists in spec.claims.attributes.
func (w *Workload) Attributes() []string {
	if w == nil {
		return nil
	}
	return w.attributes
}

// SubjectKey is equal for the tokens of one subject. It includes the repository's id, because a name can change hands, and the ref,
// because GitHub gives one subject to all pull requests of a repository, and one to all branches that use an environment. Jobs
// that may pose as a branch have another key than that branch's own.
func (w *Workload) SubjectKey() string { return w.subjectKey }

// RunKey is equal for the tokens of one subject in one run or pod.
func (w *Workload) RunKey() string { return w.runKey }

// RepositoryKey is equal for all jobs of one repository, whatever their branch. For a pod or a SPIFFE id, it follows the subject.
// It is "" for nil and for all other workloads, whose subjects may change with each branch or step.
func (w *Workload) RepositoryKey() string {
	if w == nil {
		return ""
	}
	return w.repositoryKey
}

// CacheKey is equal for workloads that no policy can tell apart. It is "" for nil.
func (w *Workload) CacheKey() string {
	if w == nil {
		return ""
	}
	return w.cacheKey
}

// IsJob reports whether a workload is a job of GitHub Actions or GitLab CI/CD, whose tokens have their repository's id.
func (w *Workload) IsJob() bool { return w.Claim("repository_id") != "" || w.Claim("project_id") != "" }
