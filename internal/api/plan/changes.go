package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/simulator/model"
	"github.com/droverhq/drover/sharding"
)

func badRequest(detail, hint string) error {
	return &problem.Error{Kind: problem.BadRequest, Detail: detail, Hint: hint}
}

// IsSelector reports whether a term has an operator. A bare word is always a name, so a typo cannot select many nodes.
func IsSelector(term string) bool { return strings.ContainsAny(term, "=!(") }

// Select returns the sorted names of the nodes that any of some terms matches. A term is a selector, or a list of names
// separated by commas. It is an error if a selector or a name matches nothing.
func Select(nodes []selector.Labels, terms []string) (names []sharding.NodeID, err error) {
	collect := func(text string, match func(selector.Labels) bool) {
		matched := filter(nodes, match)
		for _, l := range matched {
			names = append(names, sharding.NodeID(l.Name))
		}
		if len(matched) == 0 && err == nil {
			err = &problem.Error{
				Kind: problem.UnknownNode, Detail: fmt.Sprintf("no running node matches %.100q", text),
				Hint: selectorHint(nodes, strings.TrimSpace(text)),
			}
		}
	}
	for _, term := range terms {
		if !IsSelector(term) {
			for name := range strings.SplitSeq(term, ",") {
				collect(name, func(l selector.Labels) bool { return l.Name == strings.TrimSpace(name) })
			}
			continue
		}
		parsed, err := selector.Parse(term)
		if err != nil {
			return nil, badRequest(err.Error(), "name nodes such as a,b or a selector such as zone=b")
		}
		collect(term, parsed.Matches)
	}
	return slices.Compact(slices.Sorted(slices.Values(names))), err
}

// selectorHint suggests a selector for a word that is no node's name, but a zone, a tag or the value of a tag.
func selectorHint(nodes []selector.Labels, word string) string {
	var terms []string
	for _, l := range nodes {
		if l.Zone == word {
			terms = append(terms, "zone="+word)
		}
		for key, value := range l.Tags { // unordered: sorted below
			if key == word || value == word {
				terms = append(terms, key+"="+value)
			}
		}
	}
	if word == "" || len(terms) == 0 {
		return "drover cluster members lists names, zones and tags; write a zone as zone=NAME, and a tag as KEY=VALUE"
	}
	slices.Sort(terms)
	terms = slices.Compact(terms)
	return "a single word is a node's name; write a selector such as " +
		strings.Join(terms[:min(len(terms), 3)], " or ")
}

// selectable returns the workers of a type. For "" it returns the nodes, followed by all workers if those count too.
func (s *simulation) selectable(workers sharding.TypeName, alsoWorkers bool) []*model.Node {
	if workers == "" && alsoWorkers {
		return slices.Concat(s.Nodes, s.Workers)
	}
	return s.Owners(workers)
}

// selectNodes is Select among nodes and workers. A name that a node has means only that node.
func (s *simulation) selectNodes(terms []string, workers sharding.TypeName, alsoWorkers bool) ([]*model.Node, error) {
	var labels []selector.Labels
	members := s.selectable(workers, alsoWorkers)
	for _, n := range members {
		labels = append(labels, n.Labels())
	}
	if _, err := Select(labels, terms); err != nil {
		return nil, s.explainSelection(err, terms, workers, alsoWorkers)
	}
	named, selectors := namesIn(terms), []selector.Selector{}
	for _, term := range filter(terms, IsSelector) {
		parsed, _ := selector.Parse(term) // Select has checked it
		selectors = append(selectors, parsed)
	}
	return filter(members, func(n *model.Node) bool {
		return named[n.Member.Node] && (workers != "" || !s.isNamesake(n)) ||
			slices.ContainsFunc(selectors, func(sel selector.Selector) bool { return sel.Matches(n.Labels()) })
	}), nil
}

// namesIn returns the names in the terms that are no selectors.
func namesIn(terms []string) map[sharding.NodeID]bool {
	names := map[sharding.NodeID]bool{}
	for _, list := range filter(terms, func(term string) bool { return !IsSelector(term) }) {
		for name := range strings.SplitSeq(list, ",") {
			names[sharding.NodeID(strings.TrimSpace(name))] = true
		}
	}
	return names
}

// isNamesake reports whether a worker has the name of a node.
func (s *simulation) isNamesake(w *model.Node) bool {
	return w.WorksOn != "" && slices.ContainsFunc(s.Nodes, func(n *model.Node) bool {
		return n.Member.Node == w.Member.Node
	})
}

// apply makes the changes of a request. When it returns, standbys have taken over, and nothing has been copied.
func (s *simulation) apply(r *spec.PlanRequest) error {
	losing, errLose := s.selectNodes(r.Lose, r.Workers, true)
	draining, errDrain := s.selectNodes(r.Drain, r.Workers, r.DrainType == "")
	leaving, errLeave := s.selectNodes(r.Leave, "", false)
	requests, err := s.requestsOf(r)
	if err := cmp.Or(errLose, errDrain, errLeave, err); err != nil {
		return err
	}
	for t, rec := range s.Shards {
		t.Shard(rec.Shard).Scale(cmp.Or(r.LoadFactor, 1))
	}
	s.Elect()
	for _, n := range losing {
		n.Change = model.Lost
	}
	for _, a := range r.Add {
		if err := s.add(a, r.Workers); err != nil {
			return err
		}
	}
	s.ExpireLost()
	for _, q := range requests {
		if reshard, is := q.(coordinator.Reshard); is {
			s.checkReshard(reshard)
		}
		s.Request(q)
		s.Commit()
	}
	for _, n := range leaving {
		n.Leaves = true
	}
	for _, n := range filter(draining, (*model.Node).IsUp) {
		if t := cmp.Or(n.WorksOn, r.DrainType); t != "" {
			s.Request(coordinator.DrainType{Node: n.Member.Node, Type: t, On: true})
		}
		if n.WorksOn != "" {
			n.Change = model.Drained
			s.Commit() // the drain of the last worker is refused
		}
	}
	if r.DrainType != "" {
		draining = nil
	}
	drains := func(n *model.Node) bool { return n.IsUp() && (n.Leaves || slices.Contains(draining, n)) }
	s.Drain(filter(s.Nodes, drains))
	for _, a := range s.Refusals {
		if a.Code == coordinator.CodeRefused { // unlike a conflict, it would be wrong in any cluster
			return badRequest(a.Err, "")
		}
	}
	return cmp.Or(s.Err, s.followSettings(r.Set))
}

// add registers empty nodes, or workers of a type, and waits until they may get shards.
func (s *simulation) add(a spec.PlanAddition, workers sharding.TypeName) error {
	hosts := s.Hosts()
	if workers != "" {
		hosts = s.Accepting(workers)
	}
	models := hosts
	if a.Like != "" {
		models = filter(s.Owners(workers), func(n *model.Node) bool { return n.Member.Node == a.Like })
	} else if len(models) == 0 {
		models = s.Owners(workers)
		if slices.ContainsFunc(models, (*model.Node).IsHost) {
			models = filter(models, (*model.Node).IsHost)
		}
	}
	if len(models) == 0 && workers != "" {
		return noWorker(workers, "for new workers to be like")
	}
	if len(models) == 0 {
		return &problem.Error{
			Kind: problem.UnknownNode, Detail: fmt.Sprintf("there is no node %.100q for new nodes to be like", a.Like),
			Hint: "list the nodes with drover cluster members",
		}
	}
	local := filter(models, func(n *model.Node) bool { return n.Info.Zone == a.Zone })
	if a.Zone != "" && len(local) > 0 {
		models = local
	}
	size := map[string]int{}
	for _, n := range hosts {
		size[n.Info.Zone]++
	}
	for range a.Count {
		if s.ctx.Err() != nil {
			return s.ctx.Err()
		}
		like := slices.MinFunc(models, func(x, y *model.Node) int { return size[x.Info.Zone] - size[y.Info.Zone] })
		zone := cmp.Or(a.Zone, like.Info.Zone)
		size[zone]++
		s.AddLike(like, zone)
	}
	s.AwaitAdded()
	return nil
}

// requestsOf translates the settings, strategies and reshards of a plan.
func (s *simulation) requestsOf(r *spec.PlanRequest) (requests []coordinator.Request, err error) {
	for _, set := range r.Set {
		q, failure := s.setting(set)
		requests, err = append(requests, q...), cmp.Or(err, failure)
	}
	for _, swap := range r.Strategies {
		next, failure := s.specOf(swap)
		requests, err = append(requests, coordinator.SwapStrategy{Type: swap.Type, Spec: next}), cmp.Or(err, failure)
	}
	for _, q := range r.Reshards {
		requests, err = append(requests, coordinator.Reshard(q)), cmp.Or(err, s.checkType(q.Type))
	}
	if r.DrainType != "" {
		err = cmp.Or(err, s.checkType(r.DrainType))
	}
	return requests, err
}

func (s *simulation) checkType(t sharding.TypeName) error {
	if s.Types[t] != nil {
		return nil
	}
	return &problem.Error{
		Kind: problem.UnknownType, Detail: fmt.Sprintf("there is no type %.100q", t),
		Hint: fmt.Sprintf("the cluster has %q", s.State.Types()),
	}
}
