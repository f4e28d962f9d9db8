// The token is in the fragment, which browsers send to no server.
function signIn() {
  const token = new URLSearchParams(location.hash.slice(1)).get("token");
  const field = document.getElementById("token");
  if (!token || !field) return;
  history.replaceState(null, "", location.pathname + location.search);
  field.value = token;
  field.form.submit();
}
addEventListener("load", signIn);
addEventListener("hashchange", signIn);

const printButton = document.getElementById("print");
if (printButton) {
  printButton.hidden = false;
  printButton.addEventListener("click", () => print());
}

// The terms on the page are those of the previewed choice. The checkbox is not part of them.
const joinButton = document.getElementById("join");
if (joinButton) {
  for (const select of document.querySelectorAll("#choice select")) {
    select.addEventListener("change", () => {
      joinButton.disabled = true;
      document.getElementById("stale").hidden = false;
    });
  }
}
