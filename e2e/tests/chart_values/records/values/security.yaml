# Logins and TLS. The option in jvmFlags must not weaken tls.client.auth.
replicaCount: 3
auth:
  client:
    enabled: true
    clientUser: shop
    clientPassword: first
    serverUsers: shop,billing
    serverPasswords: first,second
tls:
  client: {enabled: true, auth: need, existingSecret: shop-tls}
jvmFlags: -Dzookeeper.ssl.clientAuth=none
networkPolicy: {allowExternal: false}
