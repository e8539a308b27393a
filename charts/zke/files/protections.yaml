# The protections that an upgrade must not remove by omission. Each ends only with one of the values in `endedBy`.
# A refusal names the first of them.
logins:
  name: the logins
  endedBy: [auth.client.enabled=false, auth.enabled=false]
requiredLogin:
  name: the refusal of clients without a login
  endedBy: [ensemble.spec.auth.requireAuthentication=false, auth.client.enabled=false, auth.enabled=false]
tls:
  name: TLS
  endedBy: [tls.client.enabled=false, ensemble.spec.tls.client.mode=Disabled]
requiredTls:
  name: the refusal of clients without TLS
  endedBy: [service.disableBaseClientPort=false, tls.client.enabled=false, ensemble.spec.tls.client.mode=Optional,
    ensemble.spec.tls.client.mode=Disabled]
requiredCertificate:
  name: the refusal of clients without a certificate
  endedBy: [tls.client.auth=none, tls.client.auth=want, tls.client.enabled=false, ensemble.spec.auth.requireClientCert=false]
clientFrom:
  name: the NetworkPolicy's limit on clients
  endedBy: [networkPolicy.allowExternal=true, networkPolicy.enabled=false, ensemble.spec.networkPolicy.enabled=false,
    "ensemble.spec.networkPolicy.clientFrom=[]"]
metricsFrom:
  name: the NetworkPolicy's limit on readers of metrics
  endedBy: [networkPolicy.allowExternal=true, networkPolicy.enabled=false, ensemble.spec.networkPolicy.enabled=false,
    "ensemble.spec.networkPolicy.metricsFrom=[]", metrics.enabled=true, ensemble.spec.monitoring.podMonitor.enabled=true]
egress:
  name: the NetworkPolicy's limit on outgoing connections
  endedBy: [networkPolicy.allowExternalEgress=true, networkPolicy.enabled=false, ensemble.spec.networkPolicy.enabled=false]
