// Makes a static program resolve names only with /etc/hosts and DNS, which are built into glibc.
//
// For any other service in /etc/nsswitch.conf, such as myhostname or mdns4_minimal, glibc loads a library of the machine,
// and with it a second glibc. The program can then crash, above all if the two versions differ.
//
// Cargo does not notice a change of this file: run `cargo clean` afterwards.

#include <nss.h>

__attribute__((constructor)) static void use_built_in_name_services(void) {
    __nss_configure_lookup("hosts", "files dns");
}
