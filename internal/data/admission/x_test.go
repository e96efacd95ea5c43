package admission
import ("testing";"time";"fmt")
func TestX(t *testing.T){
	m, r := newModel(7), &resource{servers: 1, cost: 2 * ms, delay: ms}
	p:=func(){for _,s:=range m.sources{l:=s.flow.Service; fmt.Printf("[%d %d/%d/%d] ",l.Size(),l.baseline/ms,l.latency/ms,l.target/ms)};fmt.Println()}
	for range 5 { m.source(m.node(r), service(), Caller, 600); m.run(5 * time.Second);p() }
	for range 12 {m.run(50*time.Second);p()}
}
