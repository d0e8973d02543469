"""Does for a Python framework what serve.mjs does: python serve.py FILE PORT."""

import asyncio
import json
import runpy
import sys
import threading
import traceback
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from agents import OpenAIProvider

file, port = sys.argv[1:]
ask = runpy.run_path(Path(__file__).with_name(file))["ask"]
model = OpenAIProvider(use_responses=False).get_model("stub")
loop = asyncio.new_event_loop()


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        arguments = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        try:
            status, text = 200, asyncio.run_coroutine_threadsafe(ask(model, **arguments), loop).result()
        except Exception:
            status, text = 500, traceback.format_exc()
        self.send_response(status)
        self.end_headers()
        self.wfile.write(text.encode())


class Server(ThreadingHTTPServer):
    request_queue_size = 64  # all runs begin at once


server = Server(("127.0.0.1", int(port)), Handler)
threading.Thread(target=server.serve_forever, daemon=True).start()
print("listening", flush=True)
loop.run_forever()
