from agents import Agent, Runner
from agents.mcp import MCPServerStreamableHttp


async def ask(model, url, token, prompt):
    params = {"url": url, "headers": {"Authorization": f"Bearer {token}"}, "timeout": 60}
    async with MCPServerStreamableHttp(params, client_session_timeout_seconds=60, cache_tools_list=True) as gateway:
        agent = Agent(name="Assistant", model=model, mcp_servers=[gateway])
        return (await Runner.run(agent, prompt)).final_output
