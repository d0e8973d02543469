package policy

import (
	"math"
	"math/big"

	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/ast"
	"github.com/cedar-policy/cedar-go/x/exp/eval"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// Cedar's decimals have four places, and arguments can have more. context.decimals.NAME therefore holds an argument rounded in both
// directions, which keeps comparisons exact: x <= limit exactly if ceiling <= limit, and x >= limit exactly if floor >= limit.
const (
	attrFloor   types.String = "floor"
	attrCeiling types.String = "ceiling"

	decimalPlaces = 4
	decimalUnits  = 10_000 // the units of the last place in 1
)

// argumentValues holds the values of context.arguments and context.decimals.
type argumentValues struct{ record, decimals types.Value }

// unknownArguments returns the arguments for a partial evaluation.
func unknownArguments() argumentValues {
	return argumentValues{eval.Variable(attrArguments), eval.Variable(attrDecimals)}
}

// values converts the arguments that the policies read.
func (w argumentUse) values(raw jsontext.Value) (argumentValues, error) {
	record, err := w.read(raw) // this also refuses numbers that are too long to convert
	if err != nil || len(w.decimals) == 0 || len(raw) == 0 {
		return argumentValues{record, opaque()}, err
	}
	members, err := mcp.ParseObject(raw)
	decimals := types.RecordMap{}
	for _, m := range members {
		if !w.decimals[m.Name] || m.Value.Kind() != '0' {
			continue
		}
		if exact, ok := new(big.Rat).SetString(string(m.Value)); ok {
			decimals[types.String(m.Name)] = rounded(exact)
		}
	}
	return argumentValues{record, types.NewRecord(decimals)}, err
}

func rounded(exact *big.Rat) types.Record {
	floor, rest := new(big.Int).DivMod(new(big.Int).Mul(exact.Num(), big.NewInt(decimalUnits)), exact.Denom(), new(big.Int))
	ceiling := new(big.Int).Add(floor, big.NewInt(int64(rest.Sign())))
	return types.NewRecord(types.RecordMap{attrFloor: decimalOf(floor), attrCeiling: decimalOf(ceiling)})
}

// decimalOf converts a number of units of the last place. A number outside Cedar's range becomes the end of that range, which is beyond
// every limit that a rule can have.
func decimalOf(units *big.Int) types.Decimal {
	n := int64(units.Sign()) * math.MaxInt64
	if units.IsInt64() {
		n = units.Int64()
	}
	d, _ := types.NewDecimal(n, -decimalPlaces) // every int64 is in range
	return d
}

func isDecimals(n ast.IsNode) bool {
	v, is := n.(ast.NodeTypeAccess)
	return is && v.Value == attrDecimals && isContext(v.Arg)
}
