package pluginapi

// Level is the weight of a log message, with the values of log/slog.
type Level int32

// Log levels.
const (
	LevelDebug Level = -4
	LevelInfo  Level = 0
	LevelWarn  Level = 4
	LevelError Level = 8
)

// String returns the level's name.
func (l Level) String() string {
	switch {
	case l < LevelInfo:
		return "debug"
	case l < LevelWarn:
		return "info"
	case l < LevelError:
		return "warn"
	}
	return "error"
}

// decide is one call of a module: an input's bytes in, an output's bytes out. It keeps data for as long as the
// strategy works.
func decide(st Strategy, op Op, data []byte) []byte {
	if st == nil {
		return AppendFailure(nil, "no strategy: call pluginapi.Register from an init function of the main package")
	}
	in, err := decodeInput(data, true)
	if err != nil {
		return AppendFailure(nil, "input: "+err.Error())
	}
	collectLate(in.Snapshot.Memory)
	if in.Op != op {
		return AppendFailure(nil, "input: op: want "+op.String()+", got "+in.Op.String())
	}
	if op == OpAllocate {
		homes, err := st.Allocate(&in.Snapshot, in.Shards)
		if err != nil {
			return AppendFailure(nil, err.Error())
		}
		size := 64 + 3*len(homes.Nodes) // a buffer that grows costs fuel for each copy, and for the garbage
		for _, reason := range homes.Reasons {
			size += 2 + len(reason)
		}
		return AppendHomes(make([]byte, 0, size), &homes)
	}
	plan, err := st.Rebalance(&in.Snapshot)
	if err != nil {
		return AppendFailure(nil, err.Error())
	}
	size := 64 + len(plan.Reason) + len(plan.Memo)
	for i := range plan.Moves {
		size += 12 + len(plan.Moves[i].Reason)
	}
	return AppendPlan(make([]byte, 0, size), &plan)
}

// stateGoal answers a goal call. Go cannot leave out an export, so a strategy without a goal answers null.
func stateGoal(st Strategy, data []byte) []byte {
	stater, states := st.(GoalStater)
	if !states {
		return AppendGoal(nil, nil)
	}
	in, err := decodeInput(data, true)
	if err != nil {
		return AppendFailure(nil, "input: "+err.Error())
	}
	g, err := stater.Goal(&in.Snapshot)
	if err != nil {
		return AppendFailure(nil, err.Error())
	}
	return AppendGoal(make([]byte, 0, 64+5*(len(g.Costs)+len(g.Shares)+len(g.Fixed))), &g)
}

func configure(st Strategy, data []byte) []byte {
	r := &reader{data: data}
	err := r.skip(0)
	if err == nil {
		err = r.end()
	}
	if err == nil {
		if c, ok := st.(Configurer); ok {
			err = c.Configure(Config(data))
		}
	}
	if err != nil {
		return AppendFailure(nil, err.Error())
	}
	return Declare(st, Config(data)).append(nil)
}

func describe(st Strategy) []byte {
	d := Description{Name: "unnamed", Version: "0"}
	if s, ok := st.(Describer); ok {
		d = s.Describe()
	}
	b, err := AppendDescription(nil, &d)
	if err != nil {
		return AppendFailure(nil, "describe: "+err.Error())
	}
	return b
}
