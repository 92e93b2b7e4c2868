# Each result of the five basic commands.
create fleet x
create /fleet/ x
create / x
get /
create /fleet/eu x
create /fleet ships
create /fleet again
create //fleet//n2 two
create /fleet/n10 ten
create /fleet/n1 "a value with spaces"
list /
list /fleet
list /fleet/n1
list /none
set /fleet/n2 second
set /none/n2 x
get /fleet/n2
get /fleet/n1
get /fleet/n3
remove /fleet
remove /fleet/n10
remove /fleet/n10

echo renames and transactions
rename /fleet /fleet/n1/below
why
rename /fleet /navy
stat /navy
begin
create /navy/n3 "\x1b[2J\n"
get /navy/n3
status
abort
get /navy/n3
begin
remove /navy/n1
get /navy/n1
commit
list /navy
exit
remove /navy/n2
