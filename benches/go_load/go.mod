// The script `build` provides the libraries.
module load

go 1.23
