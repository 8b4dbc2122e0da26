//! The refusals of the front end and the proxies.

use super::{Section, explain};

pub(super) const ONCE: Section = Section {
    heading: "etcdha frontend once, status and check",
    before: "",
    refusals: explain! {
        NoServices
            found "The cluster file has no `frontend.vip`, or no control plane node has an address \
                   of its family (IPv4 or IPv6)"
            why "There is nothing to balance"
            fix "Set `frontend.vip`. The file contains the default as a comment";
        VipIsAnAddress
            found "An interface of this node has the virtual address"
            why "Connections to it would end on this node, or use it as their source address"
            fix "Delete it from the interface, or choose another virtual address";
        VipInNodeNetwork
            found "The virtual address is in the network of one of this node's interfaces"
            why "Another host may have it, and the node would look for it there"
            fix "Choose an address outside all networks";
    },
    after: "",
};

pub(super) const INSTALL: Section = Section {
    heading: "etcdha frontend install and remove",
    before: "\
`install` also refuses with the ids of `once`.
`remove --this-host` refuses with `hosts-block-torn` and `care-runs`.",
    refusals: explain! {
        EndpointPortDiffers
            found "The control plane endpoint has another port than the virtual address"
            why "Nodes that use the endpoint's name would not reach the apiservers"
            fix "Make `apiserver.controlPlaneEndpoint` and `frontend.port` agree";
        NoApiserverCa
            found "No node has the certificate of the apiservers' CA, or it can't be read"
            why "The health checks could not verify any apiserver"
            fix "`--ca FILE`. The CA's key is not needed";
        ApiserverCaDiffers
            found "The nodes have different CAs for the apiservers"
            why "A node belongs to another cluster or has an old CA, so all its health checks \
                 would fail"
            fix "Put the same `ca.crt` on every node";
        CareRuns
            found "`frontend run` is running, and neither a static pod nor a unit of this node \
                   started it"
            why "It would put back whatever `frontend remove --this-host` removes"
            fix "Stop that process, then run the command again";
        FrontEndFileForeign
            found "A file with the name of one of the front end's files was not written by etcdha"
            why "Somebody's work would be lost"
            fix "Check it, and move it away";
        FrontEndUnrenderable
            found "The image's name or the program's path can't be written into a manifest or unit"
            why "Something else would run"
            fix "Correct `--image` or `--binary`";
        HostsNameTaken
            found "Another line in `/etc/hosts` gives the endpoint's name a different address"
            why "The first line wins, so the node would use a single apiserver"
            fix "Delete that line";
        HostsBlockTorn
            found "One of the two marker lines of etcdha's block in `/etc/hosts` is missing, or \
                   the file is not text"
            why "etcdha can't tell its own lines from the others"
            fix "Repair the line named in the message";
    },
    after: "",
};

pub(super) const DRAIN: Section = Section {
    heading: "etcdha frontend drain and undrain",
    before: "",
    refusals: explain! {
        UnknownServer
            found "The address is not one of the front end's apiservers"
            why "Nothing would be drained, and nobody would notice"
            fix "Name one of those that the message lists";
        LastServer
            found "No other apiserver that answers would be left undrained"
            why "Clients on this node would have no apiserver"
            fix "Undrain or repair another one first, or `--allow-last`";
    },
    after: "",
};

pub(super) const RENDER: Section = Section {
    heading: "etcdha render frontend",
    before: "\
It also refuses with `file-exists`, `no-apiserver-ca`, `host-unproven` and `host-is-another`;
`render frontend hosts` also with `hosts-name-taken` and `endpoint-port-differs`.",
    refusals: explain! {
        NoControlPlaneMembers
            found "No member has the role `control-plane`"
            why "There is no apiserver to balance"
            fix "Add the control plane nodes";
        NoVip
            found "The cluster file has no `frontend.vip`"
            why "There is no address to configure"
            fix "Set it to a free address in the hosts' network";
        ProxyPortTaken
            found "The node runs an apiserver on the port that the proxy is to use"
            why "Whichever starts second would fail"
            fix "Set another `frontend.port`, such as 8443, or list other hosts under \
                 `frontend.proxy.nodes`";
        VipInsideNode
            found "The virtual address is link-local or the default one, which exists only inside \
                   a node"
            why "Other hosts must reach keepalived's address"
            fix "Use a free address in the hosts' network, or `etcdha frontend once`";
        NoInterface
            found "`frontend.proxy.interface` is not set, or a host has no such interface"
            why "keepalived needs an interface for the address"
            fix "Set it";
        NotAProxyNode
            found "The node is not listed under `frontend.proxy.nodes`"
            why "The other hosts would not accept it as a peer"
            fix "Add it there, or remove the list";
        NoAddressOfFamily
            found "A node has no address of the virtual address's family (IPv4 or IPv6)"
            why "It could reach neither its peers nor the apiservers"
            fix "Add one under `extraAddresses`";
        TooManyProxyNodes
            found "There are more hosts than different priorities"
            why "Two hosts with the same priority might both hold the address"
            fix "List fewer hosts; two or three are enough";
    },
    after: "",
};
