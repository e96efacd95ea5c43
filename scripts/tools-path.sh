# Where install-tools.sh puts the tools that Debian lacks.
PATH=$PATH:/opt/seaweedfs/bin:/opt/kubernetes/bin:/opt/actionlint/bin
