module quorumail.dev/tests/cluster

go 1.27
