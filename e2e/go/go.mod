module zkensemble.dev/e2e/go

go 1.27.0

require github.com/go-zookeeper/zk v1.0.4
