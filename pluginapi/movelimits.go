package pluginapi

import "math"

// MoveLimits are the limits on the moves of one rebalance that a strategy takes from its configuration, under the keys
// that the built-in ones share: max_moves and max_moves_share.
type MoveLimits struct {
	Moves uint64 // most moves; 0 moves nothing
	Share Share  // most moves as a part of the shards with a home; one move is always allowed
}

// The limits of a configuration that names none.
const (
	DefaultMaxMoves      uint64 = 3
	DefaultMaxMovesShare        = Whole
)

// NoMoveLimits are the defaults of a strategy that leaves the pace to the host, as the built-in ones do: a plan holds
// all that the host will take.
var NoMoveLimits = MoveLimits{Moves: math.MaxUint64, Share: Whole}

// MoveLimits returns the limits that the table holds, each its default where the key is missing.
func (c Config) MoveLimits() (MoveLimits, error) {
	return c.MoveLimitsOr(MoveLimits{Moves: DefaultMaxMoves, Share: DefaultMaxMovesShare})
}

// MoveLimitsOr is MoveLimits for a strategy with defaults of its own.
func (c Config) MoveLimitsOr(def MoveLimits) (l MoveLimits, err error) {
	if l.Moves, err = c.Uint("max_moves", def.Moves); err != nil {
		return l, err
	}
	l.Share, err = c.Share("max_moves_share", def.Share)
	return l, err
}

// MoveLimitKeys describes the keys that Config.MoveLimits reads.
func MoveLimitKeys() []ConfigKey {
	return MoveLimits{Moves: DefaultMaxMoves, Share: DefaultMaxMovesShare}.Keys()
}

// Keys describes the keys that Config.MoveLimitsOr reads with l as the defaults.
func (l MoveLimits) Keys() []ConfigKey {
	moves := ConfigKey{
		Key:     "max_moves",
		Type:    "uint",
		Default: l.Moves,
		Help:    "most moves of one rebalance; 0 moves nothing",
	}
	if l.Moves == NoMoveLimits.Moves {
		moves.Default, moves.Help = nil, moves.Help+"; not set: as many as the host takes"
	}
	share := ConfigKey{
		Key:     "max_moves_share",
		Type:    "float",
		Default: float64(l.Share) / float64(Whole),
		Help: "most moves of one rebalance as a share of all shards with a home, from 0 to 1; one move is always " +
			"allowed",
	}
	return []ConfigKey{moves, share}
}

// MoveLimit is the most moves that a plan may hold: the smallest of l.Moves, max(1, floor(l.Share × homed)) and what
// the host will take. homed is a number of shards.
func (s *Snapshot) MoveLimit(homed int, l MoveLimits) int {
	return int(min(uint64(max(1, l.Share.Of(homed))), l.Moves, s.MaxMoves))
}

// Hold returns the reason for which no strategy should plan a move now, "" where there is none: there is nowhere to go,
// or a rolling upgrade is under way.
func (s *Snapshot) Hold() string {
	switch {
	case len(s.Candidates) == 0:
		return "no candidates"
	case s.MixedVersions():
		return "candidates run different versions"
	}
	return ""
}
