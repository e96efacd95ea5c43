package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// Join finds the others by Config.Join. A name there stands for all its addresses, which may change at any time: it
// is looked up anew at each round. The addresses are tried side by side, for one that takes a connection and says
// nothing costs many seconds; this node's own are left out.

const (
	joinFirst = 250 * time.Millisecond // between two rounds, doubled each time
	joinMost  = 5 * time.Second
	takenFor  = 30 * time.Second // long enough for a crashed predecessor to be seen as failed
	sideFirst = 8                // addresses that are tried side by side in the first round, doubled each time
)

// Join tries the addresses of Config.Join until one answers or ctx ends, with a line a minute. It returns nil at
// once where there is none, or none but this node's own: then the list is looked at from time to time while the
// node runs. A node of another cluster or key ends it with *OtherClusterError or *KeyError, but for a former member of
// this cluster. A taken name is retried for takenFor, then ends it with *NameTakenError.
func (c *Cluster) Join(ctx context.Context) error {
	if len(c.cfg.Join) == 0 {
		return nil
	}
	err := c.join(ctx)
	c.joined.Store(err == nil)
	return err
}

func (c *Cluster) join(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx) // tries that still run find nobody who listens
	defer cancel()
	t := newTries(ctx, c)
	failed := map[string]error{} // by address, what its last try ended with
	var said, misfitSince, takenSince time.Time
	side := sideFirst
	for wait := joinFirst; ; wait, side = nextRound(wait, side) {
		addresses, nameless := c.lookUp(ctx)
		if len(addresses) == 0 && nameless == nil {
			c.cfg.Logger.Warn("gossip.join names only this node, so it waits for others to join it. "+
				c.nobodyHint(), "join", c.cfg.Join, "gossip", c.Advertised())
			return nil
		}
		maps.DeleteFunc(failed, func(a string, _ error) bool { return !slices.Contains(addresses, a) })
		t.begin(addresses, side)
		met, err := t.wait(wait, failed)
		if err != nil {
			return err
		}
		if met != "" {
			c.announce(ctx, met)
		}
		if met != "" || !c.isAlone() { // or others have joined this node meanwhile
			return c.announceMoved(ctx)
		}
		cause := c.worst(ctx, failed)
		if nameless != nil && rankOf(cause) == unknownCause {
			cause = nameless // likelier a mistake than a node that is not there yet
		}
		switch rankOf(cause) {
		case misfit:
			if misfitSince.IsZero() {
				misfitSince = time.Now()
			}
			// Another address may still be the right one.
			if len(failed) == len(addresses) || time.Since(misfitSince) > joinMost {
				return cause
			}
		case nameTaken:
			wait = min(wait, time.Second/2)
			if takenSince.IsZero() {
				takenSince = time.Now()
			} else if time.Since(takenSince) > takenFor {
				return cause
			}
		default:
			misfitSince = time.Time{}
		}
		if now := time.Now(); now.Sub(said) >= time.Minute && (len(failed) > 0 || nameless != nil) {
			said = now
			c.cfg.Logger.Warn("no join address answers yet; retrying", "join", c.cfg.Join, "addresses", addresses,
				"error", cause)
		}
	}
}

// nextRound gives how long the round after one takes, and how many addresses it tries side by side.
func nextRound(wait time.Duration, side int) (time.Duration, int) {
	return min(2*wait, joinMost), min(2*side, MaxMembers)
}

// nobodyHint says what to do about a join list without others. A node that has belonged to a cluster would found a
// second one without the list, were its disk lost as well.
func (c *Cluster) nobodyHint() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.info.ClusterID.IsZero() && len(c.unseen) == 0 {
		return "Name another node's gossip.bind, or remove gossip.join to bootstrap a cluster"
	}
	return "Name the gossip.bind of another node of its cluster"
}

// Others looks Config.Join up and says how many addresses it gives beside this node's own. The error tells of names
// that have no address yet.
func (c *Cluster) Others(ctx context.Context) (int, error) {
	addresses, nameless := c.lookUp(ctx)
	return len(addresses), nameless
}

// lookUp gives the addresses that Config.Join names now, without this node's own. The error tells of names that
// have no address.
func (c *Cluster) lookUp(ctx context.Context) (addresses []string, nameless error) {
	own := c.ownAddresses()
	for _, entry := range c.cfg.Join {
		host, port, err := net.SplitHostPort(entry)
		if err != nil {
			nameless = fmt.Errorf("gossip.join: %w", err)
			continue
		}
		ips := []netip.Addr{}
		if ip, err := netip.ParseAddr(host); err == nil {
			ips = append(ips, ip)
		} else {
			look, cancel := context.WithTimeout(ctx, joinMost)
			ips, err = c.cfg.Resolver.LookupNetIP(look, "ip", host)
			cancel()
			if err != nil || len(ips) == 0 {
				nameless = fmt.Errorf("the name %s has no address yet: %w", host,
					cmp.Or(err, errors.New("the answer is empty")))
				continue
			}
		}
		for _, ip := range ips {
			if a := net.JoinHostPort(ip.Unmap().String(), port); !own(ip.Unmap(), port) &&
				!slices.Contains(addresses, a) {
				addresses = append(addresses, a)
			}
		}
	}
	return addresses, nameless
}

// ownAddresses tells this node's own gossip addresses: joining oneself succeeds, and finds nobody. A name may have
// an address of the family that the node does not listen on: of this machine and with the same port, that is the
// node's own too.
func (c *Cluster) ownAddresses() func(ip netip.Addr, port string) bool {
	c.mu.Lock()
	bound, advertised := c.bound, c.advertised
	c.mu.Unlock()
	host, boundPort, _ := net.SplitHostPort(bound)
	listens, _ := netip.ParseAddr(host)
	local := map[netip.Addr]bool{}
	if all, err := net.InterfaceAddrs(); err == nil {
		for _, a := range all {
			if n, ok := a.(*net.IPNet); ok {
				if ip, ok := netip.AddrFromSlice(n.IP); ok {
					local[ip.Unmap()] = true
				}
			}
		}
	}
	return func(ip netip.Addr, port string) bool {
		a := net.JoinHostPort(ip.String(), port)
		c.mu.Lock()
		met := c.mirrors[a]
		c.mu.Unlock()
		if a == advertised || time.Since(met) < mirrorFor {
			return true
		}
		here := local[ip] || ip.IsLoopback() // all of 127.0.0.0/8, which no interface lists
		return port == boundPort && (ip == listens || here && (listens.IsUnspecified() || listens.Is4() != ip.Is4()))
	}
}

// An address at which this node has reached itself, behind NAT perhaps, counts as its own for a while.
const mirrorFor = time.Minute

var (
	errMirror = errors.New("this node has reached itself")
	errLeaves = errors.New("the node at that address is shutting down")
)

// forgetOther is called before an address is joined, so that what noteOthers notes of it is new.
func (c *Cluster) forgetOther(address string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.others, address)
}

// noCompany says why this node is alone after it has joined an address: it was its own, or the other node leaves.
func (c *Cluster) noCompany(address string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.others[address] {
		return errLeaves
	}
	return errMirror
}

// isAlone says that gossip knows nobody else who lives.
func (c *Cluster) isAlone() bool { return c.serf.Memberlist().NumMembers() < 2 }

// tries are attempts to join addresses, side by side; each address has one at a time. They belong to one goroutine.
type tries struct {
	c     *Cluster
	ctx   context.Context // whose end nobody waits beyond
	busy  map[string]bool
	ended chan try
}

type try struct {
	address string
	err     error
}

func newTries(ctx context.Context, c *Cluster) *tries {
	return &tries{c: c, ctx: ctx, busy: map[string]bool{}, ended: make(chan try)}
}

// begin tries at most so many of the addresses beside those that are being tried. One that ctx has ended goes on
// until it has its answer, or the cluster is closed; it harms nobody.
func (t *tries) begin(addresses []string, most int) {
	addresses = slices.DeleteFunc(slices.Clone(addresses), func(a string) bool { return t.busy[a] })
	rand.Shuffle(len(addresses), func(i, j int) { addresses[i], addresses[j] = addresses[j], addresses[i] })
	for _, a := range addresses[:min(most, len(addresses))] {
		t.busy[a] = true
		go func() {
			t.c.forgetOther(a)
			_, err := t.c.serf.Memberlist().Join([]string{a})
			err = cmp.Or(errors.Unwrap(err), err) // of one address there is one error, and no list of them
			if err == nil && t.c.isAlone() {
				err = t.c.noCompany(a)
			}
			select {
			case t.ended <- try{a, err}:
			case <-t.ctx.Done():
			}
		}()
	}
}

// wait waits so long, and ends early with an address that has answered. It notes why others did not.
func (t *tries) wait(long time.Duration, failed map[string]error) (met string, _ error) {
	enough := time.NewTimer(long)
	defer enough.Stop()
	for {
		select {
		case <-t.ctx.Done():
			return "", t.ctx.Err()
		case <-t.c.ctx.Done():
			return "", errors.New("gossip has stopped")
		case <-enough.C:
			return "", nil
		case e := <-t.ended:
			delete(t.busy, e.address)
			switch {
			case e.err == nil:
				return e.address, nil
			case errors.Is(e.err, errMirror):
				t.c.mu.Lock()
				t.c.mirrors[e.address] = time.Now()
				t.c.mu.Unlock()
			default:
				failed[e.address] = e.err
			}
		}
	}
}

// tryJoin joins whoever is at the addresses, one after the other, once. A join that ctx has ended goes on until it
// has its answer, or the cluster is closed; it harms nobody.
func (c *Cluster) tryJoin(ctx context.Context, addresses []string) (int, error) {
	type outcome struct {
		n   int
		err error
	}
	done := make(chan outcome, 1)
	go func() {
		select {
		case c.speaking <- struct{}{}:
		case <-c.ctx.Done():
			return
		}
		n, err := c.serf.Join(addresses, true)
		<-c.speaking
		done <- outcome{n, err}
	}()
	select {
	case o := <-done:
		return o.n, o.err
	case <-ctx.Done():
	case <-c.ctx.Done():
	}
	return 0, nil
}

// announce lets everybody know, through one that has answered, that this node is here again: its word is newer than
// any of its leave before.
func (c *Cluster) announce(ctx context.Context, address string) {
	if _, err := c.tryJoin(ctx, []string{address}); err != nil {
		c.cfg.Logger.Debug("gossip could not announce this node", "to", address, "error", err)
	} else {
		c.announced.Store(true)
	}
	c.poke()
}

// announceMoved waits, after a join that met a failed predecessor at another address, until its name is free, and
// announces this node again: the others ignored its first word.
func (c *Cluster) announceMoved(ctx context.Context) error {
	c.mu.Lock()
	moved := c.moved
	c.moved = false
	c.mu.Unlock()
	if !moved {
		return nil
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(c.reclaimAfter + 100*time.Millisecond):
	}
	return c.Update(func(*Info) {})
}

// worst gives what the failed tries mean: first what ends a join, then what an operator can correct, then anything.
func (c *Cluster) worst(ctx context.Context, failed map[string]error) (worst error) {
	lowest := unknownCause + 1
	for address, err := range failed {
		rank := rankOf(err)
		if rank == unknownCause {
			if r := c.refusalIn(err); r != nil {
				err = r
			} else if t := c.trouble(ctx, address, err); t != nil {
				err = t
			}
			failed[address], rank = err, rankOf(err)
		}
		if rank < lowest {
			worst, lowest = err, rank
		}
	}
	return worst
}

// What failed tries mean, the worst first.
const (
	misfit = iota // of cluster or key: waiting mends nothing
	nameTaken
	wrongPort
	unknownCause
)

func rankOf(err error) int {
	is := func(_ any, ok bool) bool { return ok }
	other, isOther := errors.AsType[*OtherClusterError](err)
	switch {
	case isOther && other.Former: // it is the one that is wrong here, and may come back
		return unknownCause
	case isOther, is(errors.AsType[*KeyError](err)):
		return misfit
	case is(errors.AsType[*NameTakenError](err)):
		return nameTaken
	case is(errors.AsType[*PortError](err)):
		return wrongPort
	}
	return unknownCause
}

// mostRefusals is how many reasons are kept: a join has its own among the last ones.
const mostRefusals = 32

func (c *Cluster) setRefusal(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.refusals = append(c.refusals, err)
	c.refusals = c.refusals[max(0, len(c.refusals)-mostRefusals):]
}

// refusalIn finds the reason of a merge's refusal in a join's error, which has it as text alone. Others may be
// refused at the same time: those who tried to join this node.
func (c *Cluster) refusalIn(err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range slices.Backward(c.refusals) {
		if strings.Contains(err.Error(), r.Error()) {
			return r
		}
	}
	return nil
}
