"""A package with the layout of a Django project, in which `celery -A shop` finds `shop.celery.app`."""
