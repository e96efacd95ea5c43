// Vet runs the checks of go vet and compiles nothing. For each other system go vet itself would first compile all
// libraries, which takes minutes. This program reads their sources instead. `make cross` runs it.
package main

import (
	"golang.org/x/tools/go/analysis/multichecker"
	"golang.org/x/tools/go/analysis/suite/vet"
)

func main() { multichecker.Main(vet.Suite...) }
