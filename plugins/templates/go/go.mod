module stock-count

go 1.24
