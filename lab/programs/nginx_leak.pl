# A handler for nginx's Perl module that answers "proxy". At ten requests a second, its worker leaks
# at the last rate in MiB/s that it has read from the file /faults/proxy.
use strict;

my $REQUESTS_PER_SECOND = 10;
my $GROWTH_BYTES_MAX = 2048 << 20;
my $rate = 0;
my $grown = 0;
my @memory;

sub handle {
    my ($request) = @_;
    if (open my $order, "<", "/faults/proxy") {
        $rate = <$order>;
    }

    my $bytes = ($rate << 20) / $REQUESTS_PER_SECOND;
    $grown += $bytes;
    push @memory, "x" x $bytes if $bytes && $grown < $GROWTH_BYTES_MAX;

    $request->send_http_header;
    $request->print("proxy");
    return 0;
}

1;
