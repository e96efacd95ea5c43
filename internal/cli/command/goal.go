package command

import "fmt"

// GoalColumn shows the share that a strategy's goal gives each node. If it is nil, Table leaves the column out.
type GoalColumn map[string]float64

// Head returns the heading.
func (c GoalColumn) Head() string {
	if c == nil {
		return ""
	}
	return "GOAL"
}

// Cell returns the share of a node.
func (c GoalColumn) Cell(node string) string {
	if c == nil {
		return ""
	}
	return fmt.Sprintf("%.3g%%", 100*c[node])
}
