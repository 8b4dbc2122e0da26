# shellcheck shell=sh disable=SC1091,SC2086,SC2154,SC2034,SC2016
# (lib.sh's variables contain no spaces, and single-quoted strings are evaluated later)
# Tests that the controller coexists with a real kube-proxy in ipvs mode, which deletes unknown
# virtual services unless they are in excludeCIDRs. Sourced by suite.sh, after care.sh.

tls_masters
KUBE=/tmp/kube
mkdir -p $KUBE
ENDPOINTS='"metadata":{"name":"kubernetes","namespace":"default","labels":{"kubernetes.io/service-name":"kubernetes"},"resourceVersion":"VERSION"},
"addressType":"IPv4","ports":[{"name":"https","port":6443,"protocol":"TCP"}],"endpoints":[ADDRESSES]'
# endpoints VERSION ADDRESS...: an endpoint slice of the service kubernetes, in one line.
endpoints() {
    version=$1 addresses=''
    shift
    for address in "$@"; do addresses="$addresses${addresses:+,}{\"addresses\":[\"$address\"],\"conditions\":{\"ready\":true}}"; done
    echo "{\"apiVersion\":\"discovery.k8s.io/v1beta1\",\"kind\":\"EndpointSlice\",$ENDPOINTS}" | tr -d '\n' |
        sed "s/VERSION/$version/; s/ADDRESSES/$addresses/"
}
change() { echo "{\"type\":\"MODIFIED\",\"object\":$(endpoints "$@")}" >>$KUBE/endpointslices.watch; }
list() { echo "{\"apiVersion\":\"$1\",\"kind\":\"$2\",\"metadata\":{\"resourceVersion\":\"1\"},\"items\":[$3]}"; }
list v1 ServiceList '{"metadata":{"name":"kubernetes","namespace":"default","resourceVersion":"1"},"spec":{"clusterIP":"10.96.0.1",
    "clusterIPs":["10.96.0.1"],"type":"ClusterIP","sessionAffinity":"None","ports":[{"name":"https","port":443,"targetPort":6443,"protocol":"TCP"}]}}' >$KUBE/services.json
list discovery.k8s.io/v1beta1 EndpointSliceList "$(endpoints 1 10.0.0.11)" >$KUBE/endpointslices.json
list v1 NodeList '' >$KUBE/nodes.json
echo '{"apiVersion":"v1","kind":"Node","metadata":{"name":"n1","resourceVersion":"1"},"status":{"addresses":[{"type":"InternalIP","address":"10.0.0.21"}]}}' >$KUBE/n1.json
cat >$KUBE/config <<'YAML'
apiVersion: v1
kind: Config
clusters: [{name: bed, cluster: {server: 'http://127.0.0.1:8080'}}]
contexts: [{name: bed, context: {cluster: bed, user: ''}}]
current-context: bed
YAML

# kube_proxy EXCLUDED: starts kube-proxy; $proxy is its PID.
kube_proxy() {
    cat >$KUBE/proxy.yaml <<YAML
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
mode: ipvs
ipvs: {excludeCIDRs: [$1]}
hostnameOverride: n1
clientConnection: {kubeconfig: $KUBE/config, contentType: application/json, acceptContentTypes: application/json}
conntrack: {maxPerCore: 0, min: 0}
featureGates: {EndpointSliceProxying: true}
YAML
    on n1 ipvsadm -D -t 10.96.0.1:443 2>/dev/null
    ip netns exec n1 kube-proxy --config $KUBE/proxy.yaml --v 2 >$KUBE/log 2>&1 &
    proxy=$!
    # kube-proxy's own service appears after its first sync.
    within 60000 has '-a -t 10.96.0.1:443 -r 10.0.0.11:6443 -m -w 1' || { grep -v FLAG $KUBE/log | tail -n 30 && false; }
}
end_kube_proxy() { kill $proxy && wait $proxy; }

modprobe -a ip_vs ip_vs_rr ip_vs_wrr ip_vs_sh nf_conntrack
ip netns exec n1 testbed lists --listen 127.0.0.1:8080 --dir $KUBE >$KUBE/lists.log 2>&1 &
lists=$!
on n1 ipvsadm --clear
front_file four $VIP "$FOUR"
: >$CARE_LOG
care_on n1 /tmp/four.yaml
within 15000 tls_spread n1 $VIP:6443 >/dev/null
repairs() { grep -c 'repaired what somebody changed' $CARE_LOG || true; }

# kube-proxy deletes unknown services at the end of its first sync.
unwarned() {
    load n1 $VIP:6443 5 90 >/tmp/summary &
    loading=$!
    sleep 1
    kube_proxy '' && within 60000 told 'repaired what somebody changed: add service 169.254.247.1:6443' || return
    sleep 2
    kill $loading
    wait $loading
    grep 'repaired' $CARE_LOG | grep kube-proxy | grep excludeCIDRs || { cat $CARE_LOG && return 1; }
    # Measures from the first failed connection to the last one of the same outage.
    tr -d '{}"' </tmp/load | sort | awk -F '[:,]' '
        $6 == "true" { first = 0; next }
        { lost++; if (!first) first = $2; if ($2 - first > worst) worst = $2 - first }
        END { print lost + 0 " connections lost, within " worst + 0 " ms"; exit worst > 2000 }'
}
measure 'kube-proxy without excludeCIDRs: the loss is repaired at the next look, and the culprit is named' unwarned
still_there() { holds "-A -t $VIP:6443 -s rr
    -a -t $VIP:6443 -r 10.0.0.11:6443 -m -w 1
    -a -t $VIP:6443 -r 10.0.0.12:6443 -m -w 1
    -a -t $VIP:6443 -r 10.0.0.13:6443 -m -w 1
    -A -t 10.96.0.1:443 -s rr
    -a -t 10.96.0.1:443 -r 10.0.0.11:6443 -m -w 1"; }
check 'both have their services' within 3000 still_there
end_kube_proxy

warned() {
    before=$(repairs)
    kube_proxy "'$VIP/32'" || return
    version=2
    while [ $version -lt 12 ]; do
        sleep 2
        if [ $((version % 2)) -eq 0 ]; then change $version 10.0.0.11 10.0.0.12; else change $version 10.0.0.11; fi
        version=$((version + 1))
        [ $version -ne 3 ] || within 30000 has '-a -t 10.96.0.1:443 -r 10.0.0.12:6443 -m -w 1' || { grep -v FLAG $KUBE/log | tail -n 30 && return 1; }
    done
    echo "$(($(repairs) - before)) repairs in 20 s, with $((version - 2)) changes of endpoints"
    [ "$(repairs)" -eq "$before" ] || { cat $CARE_LOG && return 1; }
    within 60000 tls_spread n1 $VIP:6443 || { cat $CARE_LOG && return 1; }
}
check 'kube-proxy with excludeCIDRs: nothing to repair while endpoints change' warned
end_kube_proxy
end_care
kill $lists
