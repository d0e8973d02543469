apiVersion: v2
name: sallyport
description: A clustered gateway for MCP that keeps upstream credentials away from agents
type: application
version: 0.9.0
appVersion: 0.9.0
# The image has no shell, so the preStop hook needs the sleep action.
kubeVersion: ">=1.30.0-0"
home: https://github.com/sallyport-gateway/sallyport
keywords: [mcp, gateway, oauth]
