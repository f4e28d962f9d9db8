// Starts the page, or says why it cannot. No module, so that it also runs where modules do not.

(function () {
  var status = document.getElementById('status');
  function fail(text) {
    status.textContent = text;
    document.body.dataset.state = 'failed';
  }
  if (location.protocol === 'file:') {
    fail('Browsers cannot load a model from a page opened as a file. Put this directory on a web server, or run ' +
      '“python3 -m http.server” in it and open http://localhost:8000.');
    return;
  }
  import(new URL('app.js', document.currentScript.src).href)
    .then(function (app) { return app.start(); })
    .catch(function (error) { fail('The model cannot be used here. ' + (error.message || error)); });
})();
