package fuel

import "github.com/droverhq/drover/host/internal/wasmbin"

// Standard Go compiles every jump within a function to a jump through a table:
//
//	loop
//	  block … block
//	    local.get pc; br_table …
//	  end
//	  …  i32.const 7; local.set pc; br the loop
//	end
//
// To the metering each of them would be a jump back, with a look at the counter. But most lead forward, to the end of
// a block that is still open. The rewrite takes those straight there. It charges for the two operators that it leaves
// out, and the local is set as before, so neither fuel nor results tell the difference.
//
// A jump that does lead back closes one of the source's loops. If no call stands in between, the function keeps its
// counter in a local, like any other that has a loop without calls.

// shortcutCost is the price of what a shortcut leaves out.
var shortcutCost = int64(opCost(wasmbin.OpLocalGet) + opCost(wasmbin.OpBrTable))

// shortcut is a br that leads to another label than it names.
type shortcut struct {
	at    int
	label uint32
}

// dispatchBlocks returns how many blocks stand between the loop at and a br_table on a local. It returns 0 if the loop
// begins in any other way, or if values are involved.
func dispatchBlocks(body []wasmbin.Instr, at int) int {
	bare := func(in wasmbin.Instr) bool {
		_, typed := in.BlockType().Index()
		_, result := in.BlockType().Result()
		return !typed && !result
	}
	if body[at].Op != wasmbin.OpLoop || !bare(body[at]) {
		return 0
	}
	rest, n := body[at+1:], 0
	for n < len(rest) && rest[n].Op == wasmbin.OpBlock && bare(rest[n]) {
		n++
	}
	if n+1 < len(rest) && rest[n].Op == wasmbin.OpLocalGet && rest[n+1].Op == wasmbin.OpBrTable {
		return n
	}
	return 0
}

// follow notes where the br at comes to by way of its loop's table, and returns the label that it is to take. All
// instructions before it have been checked, and so has the table.
func (p *plan) follow(c *wasmbin.Code, at int) uint32 {
	br := c.Body[at]
	loop, err := p.label(br.A)
	if err != nil || loop.dispatch == 0 {
		return br.A
	}
	get, table := c.Body[loop.at+loop.dispatch+1], c.Body[loop.at+loop.dispatch+2]
	value, set := c.Body[at-2], c.Body[at-1]
	if value.Op != wasmbin.OpI32Const || set.Op != wasmbin.OpLocalSet || set.A != get.A {
		return br.A
	}
	entry := min(uint64(uint32(value.B)), table.B-1) // the last one is the default
	within := loop.dispatch - int(c.Targets[uint64(table.A)+entry])
	if within < 1 {
		return br.A
	}

	target := p.blocks[p.open[len(p.open)-1-int(br.A)]+within] // the loop's blocks follow it
	if target.end > 0 {
		p.tight = p.tight || p.lastCall < target.end
		return br.A
	}
	label := br.A - uint32(within)
	p.shortcuts = append(p.shortcuts, shortcut{at, label})
	return label
}

// takeShortcut returns the instruction at as it is to be emitted.
func (b *body) takeShortcut(in wasmbin.Instr, at int) wasmbin.Instr {
	if len(b.shortcuts) > 0 && b.shortcuts[0].at == at {
		in.A, b.shortcuts = b.shortcuts[0].label, b.shortcuts[1:]
		b.pend += shortcutCost
		b.unseen += shortcutCost
	}
	return in
}
