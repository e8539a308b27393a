# Each source of the server's settings, their priorities, their warnings, and their effects on logins and TLS.
logLevel: WARNING
tickTime: 3000
maxSessionTimeout: 1m
maxClientCnxns: 100
syncLimit: 10
snapCount: 50000
fourlwCommandsWhitelist: srvr, ruok, MNTR
auth:
  client: {enabled: true, clientUser: shop, existingSecret: shop-passwords}
tls:
  client: {enabled: true, existingSecret: shop-tls}
extraEnvVars:
  - {name: ZOO_MAX_CLIENT_CNXNS, value: "200"}
  - {name: ZOO_CFG_globalOutstandingLimit, value: "500"}
  - {name: ZOO_TLS_CLIENT_AUTH, value: WANT}
  - {name: ZOO_UNKNOWN, value: "1"}
  - {name: JAVA_TOOL_OPTIONS, value: "'-Dzookeeper.extendedTypesEnabled=true' -Djute.maxbuffer=1000000"}
  - {name: JAVA_OPTS, value: -Xmx1g}
  - {name: TZ, value: UTC}
jvmFlags: >-
  -Xmx1g -Djute.maxbuffer=4194304 -Dzookeeper.globalOutstandingLimit=900 -Dzookeeper.skipACL=yes -DsuperUser=admin
  -Dzookeeper.sessionRequireClientSASLAuth=true
configuration: |
  # A comment.
  tickTime = 2500
  minSessionTimeout: 6000
  fsync.warningthresholdms=1000
  maxCnxns={{ mul 10 100 }}
  preAllocSize=65536
