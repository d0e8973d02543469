# Settings of this node. The keys are the flags of `sallyport node start`: see `man sallyport-node-start`.
#
# Do not add `bootstrap` here: if the data disk were ever not mounted, the node would create a new, empty cluster.
# /usr/share/doc/sallyport/operate/install.md shows how to create a cluster or join one.

data-dir: /var/lib/sallyport

# The address for clients, TCP and UDP. The service may use port 443.
listen: ":8443"

# The URL by which clients reach this node. Default: derived from the host name.
#advertise: https://eu.gateway.example:8443

#region: eu

# Voters that this node contacts at every start to find its cluster.
#join: a.gateway.example,b.gateway.example

# Your own certificate, readable by the user sallyport. Default: one signed by the cluster's CA.
#tls-cert: /etc/sallyport/tls.crt
#tls-key: /etc/sallyport/tls.key
