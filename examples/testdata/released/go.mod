module example.com/released

go 1.27.0
