package policy

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/cedar-policy/cedar-go/types"
	"github.com/go-json-experiment/json/jsontext"
)

// argumentReader converts a call's arguments to Cedar. Cedar's own JSON decoder is not used, since it reads {"__entity": ...} as an entity,
// which would let a caller name any principal or resource as an argument.
type argumentReader struct {
	argumentUse
	dec   *jsontext.Decoder
	items int // list items read so far, across all lists
}

// maxItems limits the list items that policies read. Building a Cedar set takes quadratic time, and the caller chooses the size.
const maxItems = 1000

func (w argumentUse) read(raw jsontext.Value) (types.Value, error) {
	if len(raw) == 0 {
		return types.NewRecord(nil), nil
	}
	if raw.Kind() != '{' {
		return nil, errors.New("arguments must be an object")
	}
	r := argumentReader{argumentUse: w, dec: jsontext.NewDecoder(bytes.NewBuffer(raw))}
	if _, err := r.dec.ReadToken(); err != nil {
		return nil, fmt.Errorf("read arguments: %w", err)
	}
	v, err := r.record(func(name string) bool { return w.whole || w.top[name] })
	if err != nil {
		return nil, err
	}
	if _, err := r.dec.ReadToken(); !errors.Is(err, io.EOF) {
		return nil, errors.New("arguments must be a single JSON object")
	}
	return v, nil
}

func (r *argumentReader) value() (types.Value, error) {
	token, err := r.dec.ReadToken()
	if err != nil {
		return nil, fmt.Errorf("read arguments: %w", err)
	}
	switch token.Kind() {
	case '"':
		return types.String(token.String()), nil
	case 't', 'f':
		return types.Boolean(token.Bool()), nil
	case '0':
		return number(token.String())
	case '{':
		return r.record(func(string) bool { return true })
	case '[':
		return r.list()
	default:
		return opaque(), nil
	}
}

// record converts a JSON object. Members that no policy reads get an opaque value, so `has` still works on them.
func (r *argumentReader) record(wants func(name string) bool) (types.Value, error) {
	fields := types.RecordMap{}
	spelt := map[string]string{}
	for r.dec.PeekKind() != '}' {
		token, err := r.dec.ReadToken()
		if err != nil {
			return nil, fmt.Errorf("read arguments: %w", err)
		}
		name := token.String()
		// Refuse case variants of a name that a policy reads: a case-insensitive upstream would use a value that the policy never checked.
		if key := fold(name); len(r.names[key]) > 0 {
			if read := r.names[key]; !slices.Contains(read, name) {
				return nil, fmt.Errorf("argument %q differs only in case from %q, which a policy reads", name, read[0])
			}
			if other, twice := spelt[key]; twice {
				return nil, fmt.Errorf("arguments %q and %q differ only in case, and a policy reads them", other, name)
			}
			spelt[key] = name
		}
		if !wants(name) {
			fields[types.String(name)] = opaque()
			if err := r.dec.SkipValue(); err != nil {
				return nil, fmt.Errorf("read arguments: %w", err)
			}
			continue
		}
		fields[types.String(name)], err = r.value()
		if err != nil {
			return nil, err
		}
	}
	_, err := r.dec.ReadToken()
	return types.NewRecord(fields), err
}

func (r *argumentReader) list() (types.Value, error) {
	var items []types.Value
	for r.dec.PeekKind() != ']' {
		r.items++
		if r.items > maxItems {
			return nil, fmt.Errorf("arguments that a policy reads have lists with more than %d items", maxItems)
		}
		v, err := r.value()
		if err != nil {
			return nil, err
		}
		items = append(items, v)
	}
	_, err := r.dec.ReadToken()
	return types.NewSet(items...), err
}

// number converts a JSON number. An integer that fits in 64 bits becomes a Long, however it is written. Other numbers become opaque: `has`
// is true, and an ordering comparison is an error, which denies. A number that a float64 parser would round to a different integer is
// refused, because the policy and the upstream would see different values.
func number(text string) (types.Value, error) {
	tooLong := fmt.Errorf("number %.70s in the arguments cannot be compared exactly: send it as a string", text)
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return long(n, tooLong)
	}
	const longest, maxExponent = 64, 64
	if len(text) > longest {
		return nil, tooLong
	}
	if i := strings.IndexAny(text, "eE"); i >= 0 {
		if e, err := strconv.Atoi(text[i+1:]); err != nil || e > maxExponent || e < -maxExponent {
			return nil, tooLong
		}
	}
	exact, ok := new(big.Rat).SetString(text)
	if !ok {
		return nil, tooLong
	}
	if !exact.IsInt() {
		if near, _ := exact.Float64(); near == math.Trunc(near) {
			return nil, tooLong
		}
		return opaque(), nil
	}
	if !exact.Num().IsInt64() {
		return opaque(), nil
	}
	return long(exact.Num().Int64(), tooLong)
}

// long converts n to a Cedar Long. It refuses integers that a float64, as used by JavaScript, cannot represent exactly.
func long(n int64, tooLong error) (types.Value, error) {
	if near := float64(n); near >= 1<<63 || int64(near) != n {
		return nil, tooLong
	}
	return types.Long(n), nil
}

func opaque() types.Value { return types.NewRecord(nil) }
