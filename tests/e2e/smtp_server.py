"""aiosmtpd in a thread, as a relay or a remote mail server."""

import aiosmtpd.controller


class Controller(aiosmtpd.controller.Controller):
    """Drops its connections when it stops. Otherwise asyncio waits 30 seconds for each idle client to end its TLS."""

    def cancel_tasks(self, stop_loop: bool = True) -> None:
        self.server.close()
        self.server.abort_clients()
        super().cancel_tasks(stop_loop)
