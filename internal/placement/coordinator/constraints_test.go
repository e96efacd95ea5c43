package coordinator

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// outcomes has a row for each way in which a source chooses an owner, and a column for each constraint. In each story
// the source wants the shard on node x, and the constraint refuses x. A quarantine and unknown terms or figures refuse
// every node. A cell says where the shard ends:
//
//	x  on x. An operator overrides a quarantine, and a shard whose owner fails goes wherever its data is.
//	a  on its first owner
//	y  on the third node
//	-  without an owner
//	.  the two cannot meet, because that constraint is only for workers
const outcomes = `
	allocation               x y y y y y - - - y
	allocation by the hash   x y y y y y - - - -
	allocation for a pin     x y y y y - - - - -
	allocation when kept     x y y y y y - - - -
	allocation to follow     x y . y . y . - - .
	evacuation               x y y y y y a a a y
	evacuation to a standby  x x . x . x . x x .
	slow evacuation          x y . y . y . a a .
	pin                      x a a a a a a a a a
	shutdown of a worker     x y y y y y - a a y
	shutdown to a standby    x x . x . x . x x .
	drain                    x y y y y y a a a y
	drain to follow          x y . y . y . a a .
	displacement             x y y y y y a a a y
	colocation               x a . a . a . a a .
	reallocation             x y . y . y . a a .
	return                   x a . a . a . a a .
	return after a drain     x a . a . a . a a .
	preferred standby        x a . a . a . a a .
	preferred node           x a a a a a a a a a
	rebalance                x a a a a a a a a a
	operator                 x a a a a a x a a x
	failover                 x x . x . x . x x .`

// columns has the constraint of each column of outcomes.
var columns = []constraint.Kind{
	constraint.None, constraint.TypeRule, constraint.NameRule, constraint.PolicyRule, constraint.MaxShards,
	constraint.HardLimit, constraint.Quarantine, constraint.UnknownTerms, constraint.UnknownFigures,
	constraint.SlowStart,
}

// choosesNoNode has the sources that never give a shard to another node.
var choosesNoNode = []scheduler.Cause{
	scheduler.StandbyBalance, scheduler.StandbyRepair, scheduler.StrategyStandby, // these move only standbys
	scheduler.Fencing, scheduler.Edit, // these only take a shard from its owner
	scheduler.Restart, scheduler.Split, // these leave it with its data
}

// story makes one source want a shard on node x.
type story struct {
	source scheduler.Cause
	stage  func(*testing.T) *stage
	before func(*stage) // the constraint comes to hold; may be nil
	then   func(*stage)
}

var stories = map[string]story{
	"allocation":              {scheduler.Allocation, workerStage, nil, (*stage).kill},
	"allocation by the hash":  {scheduler.Allocation, workerStage, (*stage).failCalls, (*stage).kill},
	"allocation for a pin":    {scheduler.Allocation, workerStage, (*stage).loseAndPin, (*stage).resume},
	"allocation when kept":    {scheduler.Allocation, workerStage, (*stage).keepForX, (*stage).startX},
	"allocation to follow":    {scheduler.Allocation, followerStage, (*stage).leadOnX, (*stage).kill},
	"evacuation":              {scheduler.Evacuation, workerStage, nil, (*stage).sicken},
	"evacuation to a standby": {scheduler.Evacuation, standbyStage, nil, (*stage).sicken},
	"slow evacuation":         {scheduler.SlowEvacuation, databaseStage, nil, (*stage).sicken},
	"pin":                     {scheduler.Pin, workerStage, (*stage).pinWhileUnhealthy, (*stage).heal},
	"shutdown of a worker":    {scheduler.Drain, workerStage, nil, (*stage).shutDown},
	"shutdown to a standby":   {scheduler.Shutdown, standbyStage, nil, (*stage).shutDown},
	"drain":                   {scheduler.Drain, workerStage, nil, (*stage).drain},
	"drain to follow":         {scheduler.Drain, followerStage, (*stage).leadOnX, (*stage).drain},
	"displacement":            {scheduler.Displacement, workerStage, (*stage).fillA, (*stage).putNameForA},
	"colocation":              {scheduler.Colocation, followerStage, (*stage).leadOnX, (*stage).unpause},
	"reallocation":            {scheduler.Reallocation, stateStage, nil, (*stage).planRelease},
	"return":                  {scheduler.Return, standbyStage, (*stage).failOverFromX, (*stage).unpause},
	"return after a drain":    {scheduler.DrainReturn, databaseStage, (*stage).drainFromX, (*stage).unpause},
	"preferred standby":       {scheduler.PreferredStandby, standbyStage, nil, (*stage).preferX},
	"preferred node":          {scheduler.PreferredNode, workerStage, nil, (*stage).preferX},
	"rebalance":               {scheduler.Rebalance, workerStage, nil, (*stage).planMove},
	"operator":                {scheduler.Operator, workerStage, nil, (*stage).move},
	"failover":                {scheduler.Failover, standbyStage, nil, (*stage).kill},
}

// refuseX has, for each constraint, how to make it refuse the shard on node x.
var refuseX = map[constraint.Kind]func(*stage){
	constraint.None:           func(*stage) {},
	constraint.TypeRule:       func(s *stage) { s.setRule(protocol.RuleRequire, "name!=x") },
	constraint.NameRule:       func(s *stage) { s.putName("subject", "name!=x") },
	constraint.PolicyRule:     func(s *stage) { s.swap(func(p *script) { p.forbidden = "x" }) },
	constraint.MaxShards:      (*stage).allowOneShard,
	constraint.HardLimit:      func(s *stage) { s.swap(func(p *script) { p.most["x"] = 1 }) },
	constraint.Quarantine:     func(s *stage) { s.quarantined = true },
	constraint.UnknownTerms:   func(s *stage) { s.swap(func(p *script) { p.hidesTerms = true }) },
	constraint.UnknownFigures: func(s *stage) { s.swap(func(p *script) { p.limitsCost = true }) },
	constraint.SlowStart:      (*stage).awaitBallast,
}

func TestEverySourceObeysEveryConstraint(t *testing.T) {
	for kind := range constraint.NumKinds {
		require.Contains(t, columns, kind, "a new constraint needs a column")
	}
	sources := slices.Clone(choosesNoNode)
	for _, line := range strings.Split(strings.TrimSpace(outcomes), "\n") {
		words := strings.Fields(line)
		name, cells := strings.Join(words[:len(words)-len(columns)], " "), words[len(words)-len(columns):]
		story, known := stories[name]
		require.True(t, known, "%q is no story, or lacks a cell", name)
		sources = append(sources, story.source)
		for k, want := range cells {
			if want != "." {
				t.Run(fmt.Sprint(name, "/", columns[k]), func(t *testing.T) { story.check(t, columns[k], want) })
			}
		}
	}
	for source := range scheduler.NumCauses {
		assert.Contains(t, sources, source, "a new source needs a row")
	}
}

func (story story) check(t *testing.T, kind constraint.Kind, want string) {
	s := story.stage(t)
	if story.before != nil {
		story.before(s)
	}
	refuseX[kind](s)
	story.then(s)
	s.runFor(40 * time.Second)
	got := cmp.Or(string(s.record().Owner.Node), "-")
	if s.reachedX {
		got = "x"
	}
	require.Equal(t, want, got, s.m.Obstacles(s.typ, subject).Blocked)
	if kind == constraint.None {
		assert.Equal(t, story.source.String(), s.source, "the story is about another source")
	}
}

func TestExplainAndARefusedMoveGiveTheSameVerdict(t *testing.T) {
	for kind := constraint.None + 1; kind < constraint.NumKinds; kind++ {
		if kind == constraint.Quarantine || kind == constraint.SlowStart { // these refuse no request
			continue
		}
		t.Run(kind.String(), func(t *testing.T) {
			s := workerStage(t)
			refuseX[kind](s)
			s.named["y"].silent = true
			s.kill()
			s.runFor(40 * time.Second)
			typ := s.m.state.Type(s.typ)
			verdict := s.m.run(typ).scheduler.Constraints().Check(subject, typ.Newest("x"))
			require.Equal(t, kind, verdict.Kind)
			assert.Contains(t, s.m.Obstacles(s.typ, subject).Blocked, verdict.String())

			answers := of[Answer](s.do(Requested{ID: 1, Request: s.moveOf(subject, "x")}))
			if verdict.Effect() == constraint.Pending {
				require.Empty(t, answers, "it is held")
				s.at = s.at.Add(termsTimeout)
				answers = of[Answer](s.do(Ticked{Wall: s.m.wall}))
			}
			assert.Contains(t, answers[0].Err, verdict.String())
		})
	}
}

// The pair follows to x together, where only one of them fits.
func TestAFollowerThatDoesNotFitStartsElsewhere(t *testing.T) {
	s := followerStage(t)
	s.swap(func(p *script) { p.most["x"] = 1 })
	require.Empty(t, s.ask(s.pinOf(ballast, "")).Err)
	require.Empty(t, s.ask(Pause{On: true}).Err)
	s.pinLeading(ballast, "x")
	s.pinLeading(subject, "x")
	require.Empty(t, s.ask(s.pinOf(ballast, "a")).Err)
	s.runFor(5 * time.Second)
	require.Empty(t, s.ask(s.pinOf(ballast, "")).Err)
	s.kill()
	s.runFor(time.Second)
	var owners []sharding.NodeID
	for _, record := range s.m.state.Shards(s.typ) {
		owners = append(owners, record.Owner.Node)
	}
	assert.Equal(t, []sharding.NodeID{"x", "y"}, owners)
}

func TestANameWithARuleIsKeptForItsWorker(t *testing.T) {
	s := workerStage(t)
	s.putName("subject", "name!=a2")
	s.keepForX()
	s.runFor(5 * time.Second)
	assert.Zero(t, s.record().Owner)
	s.startX()
	s.runFor(5 * time.Second)
	assert.EqualValues(t, "x", s.record().Owner.Node)
}

func TestAnUnhealthyWorkerGetsWhatTheHealthyOnesHaveNoRoomFor(t *testing.T) {
	for _, kind := range []constraint.Kind{constraint.MaxShards, constraint.HardLimit} {
		s := workerStage(t)
		refuseX[kind](s)
		s.named["y"].call.Unhealthy, s.named["y"].nextAt = "slow", 0
		s.kill()
		s.runFor(20 * time.Second)
		assert.EqualValues(t, "y", s.record().Owner.Node, kind)
	}
}

// The first move is on its way into the log.
func TestTwoRequestsDoNotShareTheLastPlace(t *testing.T) {
	s := workerStage(t)
	s.allowOneShard()
	require.Empty(t, s.ask(s.pinOf(ballast, "")).Err)
	s.step(Requested{ID: 1, Request: s.moveOf(subject, "y")})
	answers := of[Answer](s.step(Requested{ID: 2, Request: s.moveOf(ballast, "y")}))
	require.Len(t, answers, 1)
	assert.Equal(t, CodeConflict, answers[0].Code)
}

func TestAFollowerJoinsItsLeadingShardOnceAPolicyPermitsThat(t *testing.T) {
	s := followerStage(t)
	refuseX[constraint.PolicyRule](s)
	s.pinLeading(subject, "x")
	require.False(t, s.reachedX)
	s.mustAsk(SwapStrategy{Type: s.typ, Spec: specOf("leastshard")})
	s.runFor(5 * time.Second)
	assert.True(t, s.reachedX)
}

func TestARestoreDoesNotFollowASwapIntoTheLog(t *testing.T) {
	s := stateStage(t)
	s.step(Requested{ID: 1, Request: SwapStrategy{Type: s.typ, Spec: specOf("eu")}})
	begin := AdvanceRestore{Body: protocol.Restore{Backup: inc(7), Stage: protocol.RestoreFilling}}
	answers := of[Answer](s.step(Requested{ID: 2, Request: begin}))
	require.Len(t, answers, 1)
	assert.Contains(t, answers[0].Err, RestoreWaits)
}

func TestALimitThatTrapsIsNotCalledFull(t *testing.T) {
	s := workerStage(t)
	s.swap(func(p *script) { p.most["y"], p.traps = 0, "y" })
	assert.Contains(t, s.ask(s.moveOf(subject, "y")).Err, "Limit 1 fails for worker y (trap: boom)")
}
